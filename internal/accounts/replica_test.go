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

func TestPause_is_written_without_a_backoff(t *testing.T) {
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

func TestWorker_whose_merge_loses_its_swaps_lets_Redis_decide_again(t *testing.T) {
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
