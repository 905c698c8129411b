package redisdial

import (
	"context"
	"errors"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// tlsServer stands for the handshakes of a server, for use with synctest.
type tlsServer struct {
	mu      sync.Mutex
	takes   time.Duration // how long a handshake takes
	resumed chan struct{} // nil unless the server hangs
	failure *dialResult   // if set, the result of each dial

	started, open atomic.Int64
}

type countedConn struct {
	net.Conn
	open *atomic.Int64
}

func (c countedConn) Close() error { c.open.Add(-1); return nil }

func (s *tlsServer) connect(ctx context.Context) dialResult {
	began := time.Now()
	s.started.Add(1)
	s.mu.Lock()
	takes, resumed, failure := s.takes, s.resumed, s.failure
	s.mu.Unlock()
	if failure != nil {
		return *failure
	}
	if resumed != nil {
		select {
		case <-resumed:
		case <-ctx.Done():
		}
	}
	select {
	case <-time.After(takes):
		s.open.Add(1)
		return dialResult{conn: countedConn{open: &s.open}, handshake: time.Since(began)}
	case <-ctx.Done():
		return dialResult{err: ctx.Err(), handshake: time.Since(began)}
	}
}

// become changes the server for new dials. Those that wait for the end of a hang keep waiting.
func (s *tlsServer) become(takes time.Duration, resumed chan struct{}, failure *dialResult) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.takes, s.resumed, s.failure = takes, resumed, failure
}

func (s *tlsServer) take(d time.Duration) { s.become(d, nil, nil) }

func (s *tlsServer) hang() (resume func()) {
	resumed := make(chan struct{})
	s.become(time.Millisecond, resumed, nil)
	return func() { close(resumed) }
}

// pacedClient dials one server.
type pacedClient struct {
	*tlsServer
	t     *testing.T
	pacer *pacer
}

// testPacer runs a test with a client whose server is quick.
func testPacer(t *testing.T, test func(t *testing.T, c pacedClient)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := pacedClient{tlsServer: &tlsServer{takes: time.Millisecond}, t: t, pacer: newPacer(t.Context())}
		test(t, c)
	})
}

func (c pacedClient) dial(timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
	defer cancel()
	conn, err := c.pacer.dial(ctx, "redis", c.connect)
	if err == nil {
		_ = conn.Close()
	}
	return err
}

// keepDialing dials like ten probes for the given time, and returns the number of handshakes.
func (c pacedClient) keepDialing(d time.Duration) (handshakes int64) {
	before := c.started.Load()
	var probes sync.WaitGroup
	for range 10 {
		probes.Go(func() {
			for range d / time.Second {
				next := time.Now().Add(time.Second)
				_ = c.dial(time.Second)
				<-time.After(time.Until(next))
			}
		})
	}
	probes.Wait()
	return c.started.Load() - before
}

// dialsTakeTurns starts ten dials, and reports whether some of them wait for another.
func (c pacedClient) dialsTakeTurns() bool {
	before := c.started.Load()
	var dials sync.WaitGroup
	defer dials.Wait()
	for range 10 {
		dials.Go(func() { _ = c.dial(3 * time.Second) })
	}
	synctest.Wait()
	return c.started.Load()-before < 10
}

func (c pacedClient) wantFreeDials() {
	c.t.Helper()
	if c.dialsTakeTurns() {
		c.t.Error("the dials take turns")
	}
}

// overload makes handshakes take 2 s, until two paced ones have succeeded.
func (c pacedClient) overload() {
	c.take(2 * time.Second)
	for _, timeout := range []time.Duration{time.Second, time.Minute, time.Minute} {
		_ = c.dial(timeout)
	}
}

func TestPacer_sends_a_hanging_server_one_handshake_in_three_seconds(t *testing.T) {
	testPacer(t, func(t *testing.T, c pacedClient) {
		c.hang()
		c.keepDialing(time.Second)
		if got := c.keepDialing(3 * time.Minute); got < 59 || got > 61 {
			t.Errorf("got %d handshakes in 3 minutes; want 60", got)
		}
		if _, err := c.pacer.dial(t.Context(), "other", (&tlsServer{}).connect); err != nil {
			t.Errorf("got %v for another address", err)
		}
	})
}

func TestPacer_serves_all_dials_as_soon_as_a_hang_ends(t *testing.T) {
	testPacer(t, func(t *testing.T, c pacedClient) {
		resume := c.hang()
		c.keepDialing(11 * time.Second)
		const untilResume = 500 * time.Millisecond
		time.AfterFunc(untilResume, resume)
		var dials sync.WaitGroup
		for range 32 {
			dials.Go(func() {
				if err := c.dial(untilResume + 5*time.Millisecond); err != nil {
					t.Error(err)
				}
			})
		}
		dials.Wait()

		c.take(time.Second) // a hang is no overload, so a slow handshake does not restart the turns
		c.wantFreeDials()
		c.wantFreeDials()
	})
}

func TestPacer_finds_the_server_that_replaces_a_hanging_one(t *testing.T) {
	for name, test := range map[string]struct {
		before func(pacedClient)
		within time.Duration
	}{
		"after a timeout":      {func(c pacedClient) { c.hang(); _ = c.dial(time.Second) }, maxSilence},
		"after one slow reply": {func(c pacedClient) { c.take(2 * time.Second); _, _ = c.dial(time.Second), c.dial(time.Minute) }, maxSilence},
		"after an overload":    {func(c pacedClient) { c.overload(); synctest.Sleep(2 * time.Second) }, maxSilenceInOverload},
	} {
		t.Run(name, func(t *testing.T) {
			testPacer(t, func(t *testing.T, c pacedClient) {
				test.before(c)
				c.hang()
				_ = c.dial(time.Second)
				c.take(time.Millisecond)
				if c.dial(test.within-1100*time.Millisecond) == nil {
					t.Error("the dial has not waited for its turn")
				}
				if err := c.dial(time.Second); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func TestPacer_rarely_dials_an_overloaded_server(t *testing.T) {
	for _, handshake := range []time.Duration{300 * time.Millisecond, 5 * time.Second} {
		t.Run(handshake.String(), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				const clients = 100 // because the pauses are random
				var handshakes atomic.Int64
				var fleet sync.WaitGroup
				for range clients {
					fleet.Go(func() {
						c := pacedClient{tlsServer: &tlsServer{takes: handshake}, t: t, pacer: newPacer(t.Context())}
						_ = c.dial(time.Millisecond)
						c.keepDialing(25 * time.Second)
						handshakes.Add(c.keepDialing(30 * time.Second))
					})
				}
				fleet.Wait()
				if got := float64(handshakes.Load()) / clients; got < 1 || got > 3 {
					t.Errorf("got %.1f handshakes of each client in 30 s; want about 2", got)
				}
			})
		})
	}
}

func TestPacer_passes_on_or_closes_a_connection_whose_caller_has_left(t *testing.T) {
	testPacer(t, func(t *testing.T, c pacedClient) {
		c.take(2500 * time.Millisecond)
		_ = c.dial(time.Second) // starts the turns
		_ = c.dial(time.Second)
		if err := c.dial(3 * time.Second); err != nil {
			t.Errorf("got %v; want the connection that the second dial has started", err)
		}
		_ = c.dial(time.Second)
		synctest.Sleep(time.Minute)
		if open := c.open.Load(); open != 0 {
			t.Errorf("got %d open connections", open)
		}
	})
}

func TestPacer_restarts_the_turns_if_an_overload_returns(t *testing.T) {
	testPacer(t, func(t *testing.T, c pacedClient) {
		c.overload()
		c.take(maxLag)
		if err := c.dial(maxPause); err != nil {
			t.Fatal(err)
		}
		c.wantFreeDials()

		c.take(2 * maxLag)
		c.wantFreeDials()
		if !c.dialsTakeTurns() {
			t.Error("the dials do not take turns")
		}
	})
}

func TestPacer_treats_an_overloaded_server_that_falls_silent_as_hanging(t *testing.T) {
	testPacer(t, func(t *testing.T, c pacedClient) {
		c.overload()
		c.hang()
		c.keepDialing(patience + maxSilenceInOverload)
		if got := c.keepDialing(30 * time.Second); got < 9 {
			t.Errorf("got %d handshakes in 30 s; want 10", got)
		}
	})
}

func TestPacer_accepts_a_slow_link(t *testing.T) {
	t.Run("that was always slow", func(t *testing.T) {
		testPacer(t, func(_ *testing.T, c pacedClient) {
			for _, handshake := range []time.Duration{2 * time.Second, 400 * time.Millisecond} {
				c.take(handshake)
				_ = c.dial(time.Minute)
			}
			c.take(800 * time.Millisecond)
			_, _ = c.dial(time.Millisecond), c.dial(time.Second)
			if !c.dialsTakeTurns() {
				t.Error("a handshake counts as quick, although it took twice as long as the quickest")
			}
			synctest.Sleep(10 * time.Second) // until the last of those handshakes has ended
			c.take(600 * time.Millisecond)
			_ = c.dial(maxPause)
			c.wantFreeDials()
		})
	})
	t.Run("also for the dials that wait when the minute ends", func(t *testing.T) {
		testPacer(t, func(t *testing.T, c pacedClient) {
			c.overload()
			synctest.Sleep(paceFor - 5*time.Second)
			c.hang()
			_ = c.dial(time.Millisecond) // takes a turn of 8 s
			c.take(time.Millisecond)
			time.AfterFunc(2*time.Second, func() { _ = c.dial(time.Second) })
			if err := c.dial(3 * time.Second); err != nil {
				t.Error(err)
			}
		})
	})
	t.Run("that has become slow, after a minute", func(t *testing.T) {
		testPacer(t, func(_ *testing.T, c pacedClient) {
			c.overload()
			c.keepDialing(paceFor - 5*time.Second)
			synctest.Sleep(2 * time.Second)
			c.wantFreeDials()
		})
	})
	t.Run("without timeouts", func(t *testing.T) {
		testPacer(t, func(_ *testing.T, c pacedClient) {
			c.take(2 * time.Second)
			c.wantFreeDials()
			c.wantFreeDials()
		})
	})
}

func TestDialResult_is_quick_if_distance_explains_the_handshake(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for r, want := range map[dialResult]bool{
		{roundTrip: ms, handshake: 90 * ms}:            true,
		{roundTrip: ms, handshake: 150 * ms}:           false,
		{roundTrip: 300 * ms, handshake: 950 * ms}:     true,
		{roundTrip: 300 * ms, handshake: 1100 * ms}:    false,
		{roundTrip: 1001 * ms, handshake: 2000 * ms}:   false,
		{handshake: ms, err: context.DeadlineExceeded}: false,
	} {
		if got := r.isQuick(); got != want {
			t.Errorf("%+v: got %t", r, got)
		}
	}
}

func TestPacer_pauses_no_longer_than_an_overload_has_lasted(t *testing.T) {
	t.Parallel()
	for _, spell := range []time.Duration{5 * time.Second, 10 * time.Second, 50 * time.Second} {
		for range 50 { // because the pauses are random
			synctest.Test(t, func(t *testing.T) {
				c := pacedClient{tlsServer: &tlsServer{takes: 1200 * time.Millisecond}, t: t, pacer: newPacer(t.Context())}
				c.keepDialing(spell)
				c.take(time.Millisecond)
				if err := c.dial(min(spell, maxPause) + 1300*time.Millisecond); err != nil {
					t.Errorf("got %v after an overload of %v", err, spell)
				}
			})
		}
	}
}

func TestPacer_does_not_count_a_quick_time_as_part_of_an_overload(t *testing.T) {
	t.Parallel()
	for range 50 { // because the pauses are random
		synctest.Test(t, func(t *testing.T) {
			c := pacedClient{tlsServer: &tlsServer{}, t: t, pacer: newPacer(t.Context())}
			c.overload()
			c.take(time.Millisecond)
			_ = c.dial(maxPause)
			synctest.Sleep(40 * time.Second)
			c.take(2 * time.Second)
			_, _ = c.dial(time.Second), c.dial(time.Minute)
			c.take(time.Millisecond)
			if err := c.dial(6100 * time.Millisecond); err != nil { // both overloads have lasted up to 6 s together
				t.Error(err)
			}
		})
	}
}

func TestPacer_does_not_take_a_failed_handshake_for_the_quickest(t *testing.T) {
	t.Parallel()
	p := newPacer(t.Context())
	p.record("redis", dialResult{handshake: time.Second})
	p.record("redis", dialResult{handshake: time.Millisecond, err: syscall.ECONNRESET})
	if r := p.record("redis", dialResult{handshake: time.Second}); !r.isQuick() {
		t.Errorf("%+v is not quick", r)
	}
}

func TestPacer_remembers_a_bounded_number_of_addresses(t *testing.T) {
	t.Parallel()
	p := newPacer(t.Context())
	for port := range 3 * maxAddresses {
		p.record(strconv.Itoa(port), dialResult{handshake: time.Millisecond})
	}
	if got := len(p.quickest); got == 0 || got > maxAddresses {
		t.Errorf("got %d addresses", got)
	}
}

func TestPacer_pauses_briefly_after_a_handshake_that_is_barely_slow(t *testing.T) {
	t.Parallel()
	for range 50 { // because the pauses are random
		synctest.Test(t, func(t *testing.T) {
			c := pacedClient{tlsServer: &tlsServer{takes: 2 * maxLag}, t: t, pacer: newPacer(t.Context())}
			_ = c.dial(time.Millisecond)
			_ = c.dial(time.Second)
			synctest.Sleep(30 * time.Second)
			_ = c.dial(time.Second)
			if err := c.dial(9*2*maxLag + time.Millisecond); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestPacer_does_not_delay_dials_after_other_failures(t *testing.T) {
	for name, failure := range map[string]dialResult{
		"a refusal":           {err: syscall.ECONNREFUSED},
		"no reply from TCP":   {err: context.DeadlineExceeded},
		"an aborted TLS":      {err: syscall.ECONNRESET, handshake: time.Second},
		"a caller that stops": {err: context.Canceled, handshake: time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			testPacer(t, func(t *testing.T, c pacedClient) {
				c.become(0, nil, &failure)
				_ = c.dial(time.Second)
				c.take(time.Millisecond)
				c.wantFreeDials()

				c.hang()
				c.keepDialing(time.Second)
				c.become(0, nil, &failure)
				for range 3 {
					if err := c.dial(time.Millisecond); !errors.Is(err, failure.err) {
						t.Errorf("got %v after a hang; want %v", err, failure.err)
					}
				}
				c.take(time.Millisecond)
				if !c.dialsTakeTurns() {
					t.Error("the failure has ended the turns")
				}
			})
		})
	}
}
