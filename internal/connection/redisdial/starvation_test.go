package redisdial

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

func TestQueuedConn_reports_only_a_long_wait_for_the_first_reply_in_vain(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		idle, deadline, replyAfter time.Duration
		want                       int
	}{
		"no reply":                 {deadline: time.Second, replyAfter: time.Hour, want: 1},
		"a short deadline":         {deadline: maxLag, replyAfter: time.Hour},
		"a quick reply, then none": {deadline: time.Second, replyAfter: ms},
		"a late first use":         {idle: time.Second, deadline: time.Second, replyAfter: time.Hour},
		"a late reply":             {deadline: 2 * time.Second, replyAfter: time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			client, server := net.Pipe()
			defer time.AfterFunc(test.replyAfter, func() { _, _ = server.Write([]byte("+")) }).Stop()
			var reports int
			conn := &queuedConn{Conn: client, openedAt: time.Now(), starved: func() { reports++ }}
			synctest.Sleep(test.idle)
			for range 2 {
				_ = conn.SetReadDeadline(time.Now().Add(test.deadline))
				_, _ = conn.Read(make([]byte, 1))
			}
			if reports != test.want {
				t.Errorf("%s: got %d reports; want %d", name, reports, test.want)
			}
		})
	}
}

func TestTiming_suggests_a_queue_only_if_distance_does_not_explain_the_handshake(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = 200 * ms
		for handshake, want := range map[time.Duration]bool{2*roundTrip + minQueue: false, 2*roundTrip + minQueue + ms: true} {
			if got := (timing{began: time.Now().Add(-roundTrip - handshake), handshake: handshake}).suggestsQueue(); got != want {
				t.Errorf("got %t for a handshake of %v", got, handshake)
			}
		}
	})
}

func TestDialer_is_paced_by_a_silence_after_a_slow_handshake(t *testing.T) {
	t.Parallel()
	addr, d, _ := tlsServer(t)
	began := time.Now()
	d.tls().VerifyConnection = func(tls.ConnectionState) error { <-time.After(2*minQueue + 3*time.Since(began)); return nil }
	conn, err := d.Dial(t.Context(), "tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	queued, isQueued := conn.(*queuedConn)
	if _, isTCP := Transport(conn).(*net.TCPConn); !isQueued || !isTCP {
		t.Fatalf("got a %T over a %T", conn, Transport(conn))
	}
	if queued.starved(); d.pacer.gates[addr] == nil {
		t.Error("there is no gate")
	}

	plain, err := NewDialer(time.Minute, nil).Dial(t.Context(), "tcp", addr)
	if _, isTCP := plain.(*net.TCPConn); !isTCP {
		t.Fatalf("got %T and %v without a handshake; want a connection that reports nothing", plain, err)
	}
	_ = plain.Close()
}

func TestPacer_admits_no_dial_to_a_short_queue_after_a_starvation(t *testing.T) {
	for name, knocking := range map[string]time.Duration{"a closed gate": 0, "a gate about to open": 6 * ms, "an open gate": 7 * ms} {
		t.Run(name, func(t *testing.T) {
			testPacer(t, ms, func(t *testing.T, c *pacedClient) {
				if knocking > 0 {
					c.countPasses(500, knocking-ms/2)
				}
				synctest.Sleep(gateLife - time.Second)
				c.noteStarvation("redis")
				synctest.Sleep(2 * time.Second)
				if got := c.countPasses(500, ms+ms/2); got != 1 {
					t.Errorf("got %d handshakes after a quick knock; want 1", got)
				}
				c.takes.Store(int64(minQueue))
				synctest.Sleep(time.Second)
				if c.passesWithin(minQueue + ms) {
					t.Error("a dial has passed after a slow knock")
				}
			})
		})
	}
}

func TestPacer_keeps_a_gate_open_at_the_end_of_its_hold_despite_a_starvation(t *testing.T) {
	testPacer(t, time.Hour, func(t *testing.T, c *pacedClient) {
		c.countPasses(1, maxHold+dialTimeout)
		synctest.Sleep(gateLife - time.Second)
		if c.noteStarvation("redis"); !c.isFree() {
			t.Error("the gate has closed early")
		}
		synctest.Sleep(2 * time.Second)
		if c.noteStarvation("redis"); c.isFree() {
			t.Error("the gate is still open")
		}
	})
}

func TestGate_does_not_blame_TCP_after_a_starvation(t *testing.T) {
	t.Parallel()
	g := newGate()
	g.noteTimeout(timing{err: os.ErrDeadlineExceeded})
	g.noteStarvation()
	if err := g.explain(context.DeadlineExceeded); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("got %v from an earlier dial, although a connection has been made since", err)
	}
}
