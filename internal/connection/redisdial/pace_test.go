package redisdial

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

const (
	ms          = time.Millisecond
	dialTimeout = 5 * time.Second
)

var timedOut = timing{handshake: time.Second, err: context.DeadlineExceeded}

// pacedClient dials a server whose knocks take a given time, for use with synctest. A dial to it has timed out.
type pacedClient struct {
	pacer

	t      *testing.T
	takes  atomic.Int64 // how long a knock takes
	knocks atomic.Int64
}

func testPacer(t *testing.T, knockTakes time.Duration, test func(t *testing.T, c *pacedClient)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &pacedClient{t: t}
		c.takes.Store(int64(knockTakes))
		c.noteTimeout("redis", timedOut)
		defer synctest.Sleep(dialTimeout) // until the last knock has ended
		test(t, c)
	})
}

func (c *pacedClient) knock() timing {
	c.knocks.Add(1)
	began, takes := time.Now(), time.Duration(c.takes.Load())
	<-time.After(min(takes, dialTimeout))
	if takes > dialTimeout {
		return timing{began: began, handshake: dialTimeout, err: context.DeadlineExceeded}
	}
	return timing{began: began, handshake: takes, err: syscall.ECONNRESET}
}

// passesWithin reports whether a dial may start its handshake within the given time.
func (c *pacedClient) passesWithin(d time.Duration) bool {
	ctx, cancel := context.WithTimeout(c.t.Context(), d)
	defer cancel()
	return c.wait(ctx, "redis", c.knock) == nil
}

// countPasses starts n dials together, and returns how many pass within the given time.
func (c *pacedClient) countPasses(n int, d time.Duration) int64 {
	var passed atomic.Int64
	var dials sync.WaitGroup
	for range n {
		dials.Go(func() {
			if c.passesWithin(d) {
				passed.Add(1)
			}
		})
	}
	dials.Wait()
	return passed.Load()
}

// isFree reports whether dials pass without a knock.
func (c *pacedClient) isFree() bool {
	before := c.knocks.Load()
	return c.countPasses(20, time.Nanosecond) == 20 && c.knocks.Load() == before
}

func TestPacer_sends_a_silent_server_one_knock_a_second(t *testing.T) {
	testPacer(t, time.Hour, func(t *testing.T, c *pacedClient) {
		if passed := c.countPasses(10, 19500*ms); passed != 0 || c.knocks.Load() != 20 {
			t.Errorf("got %d handshakes and %d knocks in 20 s; want 0 and 20", passed, c.knocks.Load())
		}
		if err := c.wait(t.Context(), "other", nil); err != nil {
			t.Errorf("got %v for another address", err)
		}
		c.takes.Store(int64(ms))
		if !c.passesWithin(maxTurn) {
			t.Error("the dial has not found the server that replaces the silent one")
		}
	})
}

func TestPacer_admits_twice_as_many_dials_with_each_quick_knock(t *testing.T) {
	for knocking, want := range map[time.Duration]int64{ms: 1, 2 * ms: 3, 6 * ms: 63, 7 * ms: 500} {
		t.Run(knocking.String(), func(t *testing.T) {
			testPacer(t, ms, func(t *testing.T, c *pacedClient) {
				if got := c.countPasses(500, knocking+ms/2); got != want {
					t.Errorf("got %d handshakes; want %d", got, want)
				}
			})
		})
	}
}

func TestPacer_uses_a_knock_whose_dial_has_given_up(t *testing.T) {
	testPacer(t, 10*ms, func(t *testing.T, c *pacedClient) {
		if c.passesWithin(6*ms) || !c.passesWithin(6*ms) {
			t.Error("want the second dial to pass, by the knock of the first")
		}
	})
}

func TestPacer_pauses_after_a_slow_knock(t *testing.T) {
	testPacer(t, 0, func(t *testing.T, c *pacedClient) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		err := c.wait(ctx, "redis", func() timing {
			<-time.After(ms)
			return timing{began: time.Now(), handshake: time.Duration(6+c.knocks.Add(1)%2) * 100 * ms}
		})
		if knocks := c.knocks.Load(); err == nil || knocks > 30 {
			t.Errorf("got %v after %d knocks in 2 s; want a timeout, and few knocks", err, knocks)
		}
	})
}

func TestPacer_removes_a_gate_some_time_after_the_last_timeout(t *testing.T) {
	testPacer(t, ms, func(t *testing.T, c *pacedClient) {
		synctest.Sleep(gateLife - time.Second)
		c.noteTimeout("redis", timedOut)
		synctest.Sleep(gateLife - time.Second)
		if c.isFree() {
			t.Error("the gate has expired early")
		}
		synctest.Sleep(2 * time.Second)
		if !c.isFree() || len(c.gates) != 0 {
			t.Errorf("got %d gates; want none", len(c.gates))
		}
	})
}

func TestPacer_keeps_its_gate_after_a_further_timeout(t *testing.T) {
	testPacer(t, time.Hour, func(t *testing.T, c *pacedClient) {
		c.passesWithin(ms)
		c.noteTimeout("redis", timedOut)
		if c.passesWithin(ms); c.knocks.Load() != 1 {
			t.Errorf("got %d knocks; want the second dial to wait for the first knock", c.knocks.Load())
		}
	})
}

func TestPacer_reports_a_dial_that_has_only_waited_as_not_sent(t *testing.T) {
	testPacer(t, time.Hour, func(t *testing.T, c *pacedClient) {
		waitFor := func(d time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), d)
			defer cancel()
			return c.wait(ctx, "redis", c.knock)
		}
		if err := waitFor(ms); !os.IsTimeout(err) || rediserr.MayHaveRun(err) {
			t.Errorf("got %v; want a timeout of a command that has not run", err)
		}

		noAddress := &net.OpError{Op: "dial", Err: &net.DNSError{IsTimeout: true}}
		c.noteTimeout("redis", timing{err: noAddress})
		if err := waitFor(ms); !errors.Is(err, noAddress) {
			t.Errorf("got %v; want the error of DNS", err)
		}
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		if err := c.wait(canceled, "redis", c.knock); !errors.Is(err, context.Canceled) {
			t.Errorf("got %v; want the cancellation", err)
		}
		if err := waitFor(2 * dialTimeout); errors.Is(err, noAddress) {
			t.Errorf("got %v, although a knock has reached the server since", err)
		}
	})
}

func TestPacer_reports_why_a_knock_has_timed_out(t *testing.T) {
	testPacer(t, 0, func(t *testing.T, c *pacedClient) {
		noAddress := &net.OpError{Op: "dial", Err: &net.DNSError{IsTimeout: true}}
		waitWith := func(knockErr error, knockTakes time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), 100*ms)
			defer cancel()
			return c.wait(ctx, "redis", func() timing { <-time.After(knockTakes); return timing{began: time.Now(), err: knockErr} })
		}
		if err := waitWith(noAddress, 70*ms); !errors.Is(err, noAddress) {
			t.Errorf("got %v; want the error of DNS", err)
		}
		if err := waitWith(syscall.ECONNREFUSED, ms); err != nil {
			t.Fatal(err)
		}
		if err := waitWith(noAddress, time.Second); !os.IsTimeout(err) {
			t.Errorf("got %v; want a timeout instead of an earlier refusal", err)
		}
	})
}

// On a slow link, probes time out all the time, and other dials may have no time for both a knock and a handshake.
func TestPacer_keeps_a_gate_open_for_a_while_despite_timeouts(t *testing.T) {
	for name, knockTakes := range map[string]time.Duration{"a slow link": 4 * time.Second, "dropped knocks": time.Hour} {
		t.Run(name, func(t *testing.T) {
			testPacer(t, knockTakes, func(t *testing.T, c *pacedClient) {
				if got := c.countPasses(100, maxHold+dialTimeout); got != 100 {
					t.Fatalf("got %d of 100 handshakes", got)
				}
				synctest.Sleep(gateLife - time.Second)
				c.noteTimeout("redis", timedOut)
				if !c.isFree() {
					t.Error("the gate has closed early")
				}
				synctest.Sleep(2 * time.Second)
				c.noteTimeout("redis", timedOut)
				if c.isFree() {
					t.Error("a new timeout has no effect")
				}
			})
		})
	}
}

// queuingServer handles one request after the other, even if its client has given up.
type queuingServer struct {
	mu        sync.Mutex
	busyUntil time.Time
}

func (s *queuingServer) request(ctx context.Context, cost time.Duration) timing {
	began := time.Now()
	s.mu.Lock()
	takes := max(time.Until(s.busyUntil), 0) + cost
	s.busyUntil = began.Add(takes)
	s.mu.Unlock()
	select {
	case <-time.After(takes):
		return timing{began: began, handshake: takes}
	case <-ctx.Done():
		return timing{began: began, handshake: time.Since(began), err: ctx.Err()}
	}
}

func TestPacer_lets_a_fleet_reconnect_after_a_hang(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const clients, each, handshakeCost, knockCost, hang = 600, 3, 10 * ms, ms / 10, 5 * time.Second
		// The first handshake of each client is wasted. Without the pacer, the queue grows forever.
		ctx, cancel := context.WithTimeout(t.Context(), hang+3*clients*(1+each)*handshakeCost/2)
		defer cancel()
		server := &queuingServer{busyUntil: time.Now().Add(hang)}
		knock := func() timing {
			ctx, cancel := context.WithTimeout(ctx, dialTimeout)
			defer cancel()
			return server.request(ctx, knockCost)
		}
		probe := func(p *pacer) bool {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			if p.wait(ctx, "redis", knock) != nil {
				return false
			}
			handshake := server.request(ctx, handshakeCost)
			if os.IsTimeout(handshake.err) {
				p.noteTimeout("redis", handshake)
			}
			return handshake.err == nil
		}
		var connected atomic.Int64
		var fleet sync.WaitGroup
		for i := range clients {
			fleet.Go(func() {
				<-time.After(time.Duration(i) * time.Second / clients)
				for p, own := new(pacer), 0; own < each && ctx.Err() == nil; {
					if probe(p) {
						own++
						connected.Add(1)
					}
				}
			})
		}
		fleet.Wait()
		if got := connected.Load(); got != clients*each {
			t.Errorf("got %d of %d connections", got, clients*each)
		}
	})
}
