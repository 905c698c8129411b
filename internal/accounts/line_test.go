package accounts

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestLateRequests_of_two_workers_do_not_wait_for_each_other(t *testing.T) {
	inScene(t, func(s *scene) {
		s.script(tokens(0))
		s.call(s.a, "first", 10)
		s.settle()
		ctx, cancel := context.WithTimeout(s.Context(), 40*time.Second)
		defer cancel()
		var all sync.WaitGroup
		for _, p := range []*process{s.a, s.b} {
			// Before the deadline, the bucket refills enough for only one of the two requests.
			all.Go(func() { _, _ = s.outcome(request(p.activity(ctx, normal), "late", 24_000)) })
			s.settle()
		}
		all.Wait()
		s.wantAbout("one was sent", s.sentAt("late"), 30*time.Second)
	})
}

// longestCall lets several callers make one call after another until the simulation ends, and measures the longest
// call.
func (api *simulatedAPI) longestCall(t *testing.T, p *process, callers int, path string) time.Duration {
	// The context has no deadline, because a deadline would move requests back in line.
	ctx, cancel := context.WithCancel(p.activity(t.Context(), normal))
	defer cancel()
	time.AfterFunc(api.lasts-time.Since(api.start), cancel)
	longest := make([]time.Duration, callers)
	var all sync.WaitGroup
	for i := range callers {
		all.Go(func() {
			for ctx.Err() == nil {
				began := time.Now()
				api.call(ctx, Transport{Base: distant(api)}, path)
				longest[i] = max(longest[i], time.Since(began))
			}
		})
	}
	all.Wait()
	return slices.Max(longest)
}

func TestRetries_of_calls_that_are_always_rejected_leave_turns_for_other_calls(t *testing.T) {
	t.Parallel()
	const runs, possible = 5, 350 // Ten callers can complete 350 calls of 2 s in 70 s.
	var accepted float64
	for run := range uint64(runs) {
		synctest.Test(t, func(t *testing.T) {
			api, p := simulation{lasts: 70 * second, latency: 2}.newAPI(run), newProcess(t, newMemoryStore())
			var batch sync.WaitGroup
			batch.Go(func() {
				pass(4 * second)
				api.longestCall(t, p, 30, "/rejected")
			})
			api.longestCall(t, p, 10, "/other")
			batch.Wait()
			accepted += api.count.accepted
		})
	}
	if accepted/runs < possible*2/3 {
		t.Errorf("%v other calls have completed; want two thirds of %d", accepted/runs, possible)
	}
}

func TestRetries_that_yield_are_not_starved_at_a_real_limit(t *testing.T) {
	t.Parallel()
	const runs, withoutYielding = 8, 34 * second
	var sum time.Duration
	for run := range uint64(runs) {
		synctest.Test(t, func(t *testing.T) {
			api := simulation{lasts: 3 * minutes, latency: 2, limiter: tokenBucket(1, 10, false)}.newAPI(run)
			sum += api.longestCall(t, newProcess(t, newMemoryStore()), 30, "/other")
		})
	}
	if sum/runs > 2*withoutYielding {
		t.Errorf("the longest call took %v; want at most twice %v", sum/runs, withoutYielding)
	}
}
