package accounts

import (
	"context"
	"net/http"
	"testing"
	"time"
)

// contendedStore makes all swaps fail until a given time, as if other processes always wrote first.
type contendedStore struct {
	store
	until time.Time
}

func (c contendedStore) swap(ctx context.Context, k key, next state) (bool, snapshot, error) {
	if time.Now().Before(c.until) {
		next.Version = -1
	}
	return c.store.swap(ctx, k, next)
}

func TestAccount_pause_is_stored_as_soon_as_write_conflicts_end(t *testing.T) {
	inScene(t, func(s *scene) {
		const contention = 3 * time.Second
		p := newProcess(s, contendedStore{s.redis, time.Now().Add(contention)})
		s.call(s.a, "first", 10)
		for time.Since(s.start) < contention-100*time.Millisecond {
			s.call(p, "success", 10)
			pass(20 * time.Millisecond)
		}
		s.respond = func(int) *http.Response { return exhausted(429, 30, "X-Should-Retry: false").response() }
		s.want(request(p.activity(s.Context(), normal), "rejected", 10), 429)
		pass(contention - time.Since(s.start) + 3*time.Millisecond)
		if got := s.stored().Pause; got < 29.8 || got > 29.95 {
			t.Errorf("got a pause of %v s just after the last conflict; want what is left of 30 s", got)
		}
	})
}

func TestReplica_ignores_only_a_reply_that_another_has_overtaken(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*state)
		after  time.Duration
		want   float64
	}{
		"an earlier grant":       {change: func(*state) {}, want: 13},
		"a later grant":          {change: func(s *state) { s.Taken[requests] = 14 }, want: 14},
		"a failover lost grants": {change: func(*state) {}, after: time.Second, want: 4},
		"a failover lost swaps":  {change: func(s *state) { s.Version-- }, want: 4},
		"the state was deleted":  {change: func(s *state) { s.Epoch++ }, want: 4},
	} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s *scene) {
				reply := func(taken float64) state {
					s := newState(key{})
					s.Epoch, s.Version, s.Taken[requests] = 1, 5, taken
					return s
				}
				r, next := newReplica(nil, key{}), reply(4)
				r.adopt(snapshot{state: reply(13), at: time.Now()})
				pass(c.after)
				c.change(&next)
				r.adopt(snapshot{state: next, at: time.Now()})
				if got := r.current().Taken[requests]; got != c.want {
					s.Errorf("the replica knows of %v requests; want %v", got, c.want)
				}
			})
		})
	}
}

func TestWorker_uses_Redis_again_after_an_outage_despite_write_conflicts(t *testing.T) {
	inScene(t, func(s *scene) {
		p := newProcess(s, contendedStore{s.redis, time.Now().Add(3 * time.Second)})
		s.redis.setFault(refuses)
		s.call(p, "alone", 10)
		s.redis.setFault(nil)
		pass(2 * time.Second)
		s.call(p, "shared", 10)
		if got := s.stored().Taken[requests]; got != 1 {
			t.Errorf("Redis has granted %v requests; want the one after the outage", got)
		}
	})
}
