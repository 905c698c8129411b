package accounts

import (
	"sync"
	"testing"
	"time"
)

// backlog gives the scene an empty bucket that refills with 1,000 tokens a second. It also starts 30 workers, each of
// which sends one request of 200 tokens after another.
func (s *scene) backlog() {
	s.script(tokens(6000)) // Only the bucket's reserve of 6,000 tokens remains.
	s.call(s.a, "first", 10)
	s.settle()
	var all sync.WaitGroup
	workers := newProcesses(s, s.redis, 30)
	s.Cleanup(all.Wait)
	for _, p := range workers {
		pass(5 * time.Millisecond) // The delay gives each worker's request a different age.
		all.Go(func() {
			for s.Context().Err() == nil {
				_, _ = s.outcome(request(p.activity(s.Context(), normal), "small", 200))
				pass(100 * time.Millisecond)
			}
		})
	}
	pass(4 * time.Second)
}

func TestUrgent_request_passes_the_lines_of_a_large_fleet(t *testing.T) {
	inScene(t, func(s *scene) {
		s.backlog()
		began := time.Now()
		s.want(request(s.b.activity(s.Context(), urgent), "urgent", 5000), 200)
		// An urgent request may use half of the reserve, which is 3,000 tokens. The other 2,000 take 2 s to refill.
		s.wantAbout("it was sent", time.Since(began), 2*time.Second)
	})
}

func TestLarge_request_is_not_starved_by_a_large_fleet(t *testing.T) {
	inScene(t, func(s *scene) {
		s.backlog()
		began := time.Now()
		s.call(s.b, "large", 10_000)
		if took := time.Since(began); took > 19*time.Second {
			t.Errorf("it was sent after %v; want 6 s for the older requests, 10 s for its own tokens, and one poll", took)
		}
	})
}

func TestLarge_fleet_notices_within_2_s_that_its_limit_has_opened(t *testing.T) {
	inScene(t, func(s *scene) {
		s.backlog()
		s.redis.change(func(stored *state) { stored.Buckets = nil })
		pass(2*time.Second + 10*time.Millisecond)
		if got := s.stored(); got.unlisted+len(got.Lines) > 0 {
			t.Errorf("got %+v; want no waiters", got)
		}
	})
}

func TestBrief_Redis_outage_causes_no_burst_of_requests_from_a_large_fleet(t *testing.T) {
	inScene(t, func(s *scene) {
		s.backlog()
		before := len(s.arrivals())
		s.redis.setFault(refuses)
		pass(450 * time.Millisecond)
		s.redis.setFault(nil)
		if sent := len(s.arrivals()) - before; sent > maxListed {
			t.Errorf("%d requests were sent; want only some of those that were listed", sent)
		}
	})
}

func TestCost_of_a_request_stays_low_in_a_large_fleet(t *testing.T) {
	simulate(t, map[string]simulation{
		"plenty of room": {lasts: 3 * second, workers: 30, callers: 90, latency: 0.1, used: 0.85, maxScripts: 3},
		"a bucket": {
			lasts: 30 * second, workers: 60, callers: 120, latency: 0.5, limiter: leakyBucket(100, 10, withReset(wholeSeconds)),
			allowance: 400, used: 0.9, rejected: 0.02, maxScripts: 15,
		},
		"windows of 1 s": {
			lasts: 10 * second, workers: 60, callers: 120, latency: 0.1, limiter: fixedWindow(100, 1, withReset(wholeSeconds)),
			runs: 4, allowance: 1000, used: 0.95, rejected: 0.02, maxScripts: 9,
		},
	})
}
