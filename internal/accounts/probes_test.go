package accounts

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

// withoutSizes simulates an API that reports only remaining counts and resets, but no limits. limitOf returns the name
// of the counter that a path is charged to.
func (s *scene) withoutSizes(reset time.Duration, left map[string]int, limitOf func(path string) string) (rejections func() int) {
	rejected := 0
	s.transport.Base = roundTripper(func(r *http.Request) (*http.Response, error) {
		limit, code := limitOf(r.URL.Path), 200
		if left[limit]--; left[limit] < 0 {
			code = 429
			rejected++
		}
		return status(code, fmt.Sprint("x-ratelimit-remaining: ", max(left[limit], 0)),
			fmt.Sprint("x-ratelimit-reset: ", (reset-time.Since(s.start)).Seconds())).response(), nil
	})
	return func() int { return rejected }
}

func TestRemaining_count_without_a_limit_holds_up_no_other_path(t *testing.T) {
	for reset, calls := range map[time.Duration]int{50 * time.Second: 3, 1000 * time.Second: 5} {
		t.Run(reset.String(), func(t *testing.T) {
			inScene(t, func(s *scene) {
				s.withoutSizes(reset, map[string]int{"/scarce": 3, "/other": 900}, func(path string) string { return path })
				for range calls {
					s.get(s.a, "/scarce")
				}
				s.settle()
				began := time.Now()
				for range 20 {
					if got := s.get(s.b, "/other"); got != "body of 200" {
						t.Fatalf("got %q", got)
					}
				}
				s.wantAbout("they were done", time.Since(began), 0)
			})
		})
	}
}

func TestShared_limit_with_only_a_remaining_header_causes_few_429s_across_paths(t *testing.T) {
	inScene(t, func(s *scene) {
		rejections := s.withoutSizes(1000*time.Second, map[string]int{"": 3}, func(string) string { return "" })
		for i := range 50 {
			s.get(s.a, fmt.Sprint("/items/", i))
		}
		if n := rejections(); n > maxProbes {
			t.Errorf("got %d rejections; want at most %d", n, maxProbes)
		}
	})
}

func TestPath_without_limits_passes_a_remaining_count_of_0_and_leaves_it_in_force(t *testing.T) {
	inScene(t, func(s *scene) {
		rejections := s.withoutSizes(1000*time.Second, map[string]int{"": 3}, func(string) string { return "" })
		limited := s.transport.Base
		s.transport.Base = distant(roundTripper(func(r *http.Request) (*http.Response, error) {
			if strings.HasPrefix(r.URL.Path, "/health") {
				return status(200).response(), nil
			}
			return limited.RoundTrip(r)
		}))
		for range 4 {
			s.get(s.a, "/items")
		}
		for i := range 20 {
			if got := s.get(s.a, fmt.Sprint("/health/", i/2)); got != "body of 200" {
				t.Fatalf("request %d got %q", i, got)
			}
		}
		for range 10 {
			s.get(s.a, "/items")
		}
		if n := rejections(); n != 1 {
			t.Errorf("got %d rejections; want only the one that confirms the limit", n)
		}
	})
}

func TestToken_bucket_that_reports_only_its_remaining_count_is_not_taken_for_several_limits(t *testing.T) {
	onlyRemaining := func(h http.Header, _, remaining int, _ float64, _ bool) {
		h.Set("X-Ratelimit-Remaining", fmt.Sprint(remaining))
	}
	bucket := func(size int, rate float64, paths int) simulation {
		return simulation{
			lasts: 2 * minutes, workers: 3, callers: 10, paths: paths, latency: 0.2, limiter: leakyBucket(size, rate, onlyRemaining),
			runs: 2, allowance: float64(size) + 120*rate, used: 0.85, rejected: 0.05,
		}
	}
	simulate(t, map[string]simulation{
		"one path": bucket(40, 2, 1), "one path and a small bucket": bucket(10, 5, 1), "ten paths": bucket(40, 2, 10),
	})
}

func TestRequests_to_a_single_path_never_prove_that_paths_differ(t *testing.T) {
	inScene(t, func(s *scene) {
		remaining := func(n int) reply {
			return status(200, fmt.Sprint("x-ratelimit-remaining: ", n), "x-ratelimit-reset: 30")
		}
		s.script(remaining(2), remaining(1), remaining(0), remaining(50))
		for _, p := range []*process{s.a, s.a, s.a, s.b} {
			s.call(p, "call", 10)
			s.settle()
		}
		s.wantAbout("the probe was sent", s.sentAt("call"), 0)
		if got := s.stored(); len(got.Buckets) != 1 {
			t.Errorf("got %+v; want the bucket to stay", got)
		}
	})
}

func TestPause_for_one_path_does_not_stop_a_path_with_a_smaller_limit_of_its_own(t *testing.T) {
	for name, isSameWorker := range map[string]bool{"one worker": true, "two workers": false} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s *scene) {
				remaining := func(code, count, reset int, more ...string) reply {
					return status(code, append(more, fmt.Sprint("x-ratelimit-remaining: ", count), fmt.Sprint("x-ratelimit-reset: ", reset))...)
				}
				replies := []reply{remaining(200, 99, 60), remaining(429, 0, 60, "Retry-After: 60", "X-Should-Retry: false")}
				for i := range 40 {
					replies = append(replies, remaining(200, 49-i, 20))
				}
				s.script(replies...)
				s.get(s.a, "/large")
				s.get(s.a, "/large")
				s.settle()
				p, began := s.b, time.Now()
				if isSameWorker {
					p = s.a
				}
				for range 40 {
					s.get(p, "/small")
				}
				s.wantAbout("they were done", time.Since(began), 0)
			})
		})
	}
}
