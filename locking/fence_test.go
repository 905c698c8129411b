package locking

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"
)

func TestLock_gets_the_highest_fencing_token_in_one_round_trip(t *testing.T) {
	t.Parallel()
	e := newEmbeddedQuorum(t, 3)
	for i, server := range e.servers { // their clocks differ a little
		server.SetTime(time.Now().Add(time.Duration(i) * 25 * time.Millisecond))
	}
	first := e.acquire()
	e.release(first)

	raised := e.watchRaises()
	second := e.acquire()
	e.release(second)
	wantHigherFence(t, second.fence, first.fence)
	if raised.Load() {
		t.Error("got a second round trip; want masters that agree in the first")
	}

	const farAhead = 1 << 51
	_, err := e.servers[0].ZAdd(e.keys.fence, farAhead, fenceMember)
	must(t, err)
	e.setFault(unreachable, 2)
	wantHigherFence(t, e.acquire().fence, farAhead)
	if !raised.Load() {
		t.Error("got no second round trip; want one that raises the counter of the other master")
	}
}

// watchRaises returns whether quorum.raise has sent its commands since this call.
func (e *embeddedQuorum) watchRaises() *atomic.Bool {
	raised := new(atomic.Bool)
	for _, m := range e.masters {
		m.client.AddHook(commandHook(func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
			if cmds[0].Name() == "zadd" && cmds[0].Args()[1] == e.keys.fence {
				raised.Store(true)
			}
			return send(ctx, cmds)
		}))
	}
	return raised
}

func wantHigherFence(t *testing.T, fence, earlier uint64) {
	t.Helper()
	if fence <= earlier {
		t.Errorf("got fencing token %d after %d; want a higher one", fence, earlier)
	}
}

func TestLock_is_not_granted_without_a_fencing_token(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		prepare func(*miniredis.Miniredis, lockKeys)
		text    string
	}{
		"the fence key has another type": {
			prepare: func(s *miniredis.Miniredis, k lockKeys) { _ = s.Set(k.fence, "x") },
			text:    "WRONGTYPE",
		},
		"the fence is beyond 2^53": {
			prepare: func(s *miniredis.Miniredis, k lockKeys) { _, _ = s.ZAdd(k.fence, 1<<54, fenceMember) },
			text:    "out of range",
		},
		"the clock is wrong": {
			prepare: func(s *miniredis.Miniredis, _ lockKeys) { s.SetTime(time.Date(2256, 1, 1, 0, 0, 0, 0, time.UTC)) },
			text:    "correct the server's clock",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := newEmbeddedQuorum(t, 1)
			test.prepare(e.servers[0], e.keys)
			l, err := e.obtain()
			wantText(t, err, test.text)
			e.wantOnMasters(l, 0)
		})
	}
}

// A new counter would start at the clock, below the raised one.
func TestFence_that_was_raised_ahead_of_the_clock_does_not_expire_before_it(t *testing.T) {
	t.Parallel()
	e := newEmbeddedQuorum(t, 1)
	const ahead = 72 * time.Hour
	raised := uint64(time.Now().Add(ahead).UnixMicro())
	must(t, e.raise(e.ctx(), e.keys, raised))
	wantHigherFence(t, e.acquire().fence, raised)
	if ttl := e.servers[0].TTL(e.keys.fence); ttl < ahead+historyTTL-time.Minute {
		t.Errorf("the counter lives for %v; want %v", ttl, ahead+historyTTL)
	}
}

func TestRaise_makes_later_fencing_tokens_higher(t *testing.T) {
	t.Parallel()
	e := newEmbeddedQuorum(t, 3)
	m, err := newManager(e.quorum, systemClock, quiet(Options{Namespace: "test"}))
	must(t, err)
	const minimum = 1 << 51
	e.setFault(unreachable, 0)
	must(t, m.Raise(t.Context(), "r", minimum))
	e.tasks.Wait()
	e.setFault(healthy, 0)
	e.setFault(unreachable, 1)
	wantHigherFence(t, e.acquire().fence, minimum)

	e.setFault(unreachable, 0)
	wantErr(t, m.Raise(t.Context(), "r", minimum), ErrUnavailable)
	wantErr(t, m.Raise(t.Context(), "", minimum), ErrInvalidResource)
	wantErr(t, m.Raise(t.Context(), "r", 1<<52), ErrInvalidOptions)
	must(t, m.Close(t.Context()))
	wantErr(t, m.Raise(t.Context(), "r", minimum), ErrClosed)
}
