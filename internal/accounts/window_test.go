package accounts

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// resources simulates an API that has several named quotas, as GitHub does. Each quota allows a fixed number of
// requests in the scene's first hour.
func (s *scene) resources(left map[string]int) (rejections func() int) {
	var mu sync.Mutex
	rejected := 0
	s.transport.Base = roundTripper(func(r *http.Request) (*http.Response, error) {
		mu.Lock()
		defer mu.Unlock()
		resource, code, reset := "core", 200, s.start.Add(time.Hour)
		if strings.Contains(r.URL.Path, "/search/") {
			resource = "search"
		}
		switch {
		case time.Now().After(reset):
			left[resource], reset = 60, reset.Add(time.Hour)
		case left[resource] == 0:
			code = 403
			rejected++
		default:
			left[resource]--
		}
		return status(code, "x-ratelimit-limit: 60", fmt.Sprint("x-ratelimit-remaining: ", left[resource]),
			"x-ratelimit-reset: "+reset.UTC().Format(time.RFC3339), "x-ratelimit-resource: "+resource).response(), nil
	})
	return func() int { return rejected }
}

func (s *scene) get(p *process, path string) string {
	r, _ := http.NewRequestWithContext(p.activity(s.Context(), normal), http.MethodGet, "https://api.example.com"+path, nil)
	return strings.TrimSuffix(fmt.Sprint(s.outcome(r)), "<nil>")
}

func TestWindow_that_outlasts_MaxWait_fails_requests_quickly_and_is_probed_rarely(t *testing.T) {
	inScene(t, func(s *scene) {
		rejections := s.resources(map[string]int{"core": 3})
		for range 3 {
			s.get(s.a, "/user")
		}
		if got := s.get(s.a, "/user"); got != "body of 403" {
			t.Errorf("got %q; want the rejection that confirms the reading", got)
		}
		s.settle()
		reset := s.start.Add(time.Hour)
		for time.Now().Before(reset.Add(-6 * time.Minute)) {
			began := time.Now()
			got := s.get(s.a, "/user")
			if got != "body of 403" && !strings.Contains(got, "used up until "+reset.UTC().Format(time.RFC3339)) || time.Since(began) > time.Second {
				t.Fatalf("got %q after %v; want the time of the reset, immediately", got, time.Since(began))
			}
			if s.a.reset.Sub(reset).Abs() > 2*time.Second {
				t.Fatalf("the attempt has noted %v; want %v", s.a.reset, reset)
			}
			pass(10 * time.Second)
		}
		if n := rejections(); n < 10 || n > 12 {
			t.Errorf("got %d rejections; want one for each MaxWait", n)
		}

		pass(3 * time.Minute)
		if got := s.get(s.a, "/user"); got != "body of 200" || !s.a.reset.IsZero() {
			t.Errorf("got %q, and the note %v; want a request that waits for a near reset, and takes the note back", got, s.a.reset)
		}
	})
}

func TestLimit_that_is_used_up_stops_no_other_of_its_credential(t *testing.T) {
	for _, root := range []string{"", "/api/v3"} {
		t.Run(root, func(t *testing.T) {
			inScene(t, func(s *scene) {
				rejections := s.resources(map[string]int{"core": 40, "search": 2})
				// A reset in exactly an hour could belong to a token bucket, and the transport would need a second
				// rejection to rule that out.
				pass(10 * time.Second)
				for range 10 {
					s.get(s.a, root+"/search/issues")
				}
				for i := range 60 {
					got := s.get([]*process{s.a, s.b}[i%2], fmt.Sprintf("%s/repos/o/SECRET%d/contents/app/models/user.rb", root, i))
					if isAccepted := got == "body of 200"; isAccepted != (i < 40) {
						t.Errorf("request %d got %q; want the 40 that remain", i, got)
					}
					s.settle()
				}
				if n := rejections(); n != 2 {
					t.Errorf("got %d rejections; want one for each limit", n)
				}

				var names []string
				for id, stored := range s.redis.values {
					listed := statusOf(id, &stored.state, stored.at)
					names = append(names, listed.Limit)
					if text := string(encode(stored.state)); strings.Contains(text, "SECRET") || strings.Contains(text, "user.rb") {
						t.Errorf("Redis has a part of a path: %s", text)
					}
					if listed.Limit != "" && (!listed.Buckets[0].ResetsAt.Equal(s.start.Add(time.Hour)) || listed.PausedUntil.IsZero()) {
						t.Errorf("got %+v; want an account that is stopped until its reset", listed)
					}
				}
				if slices.Sort(names); !slices.Equal(names, []string{"", "core", "search"}) {
					t.Errorf("got the limits %q", names)
				}
			})
		})
	}
}

func TestRequests_that_were_sent_before_their_limit_was_known_count_against_it(t *testing.T) {
	inScene(t, func(s *scene) {
		rejections := s.resources(map[string]int{"core": 60})
		s.transport.Base = distant(s.transport.Base)
		var callers sync.WaitGroup
		for i := range 24 {
			callers.Go(func() {
				pass(time.Duration(i) * 5 * time.Millisecond)
				for issue := range 5 {
					s.get([]*process{s.a, s.b}[i%2], fmt.Sprintf("/repos/o/r%d/issues/%d", i, issue))
				}
			})
		}
		callers.Wait()
		if n := rejections(); n > 3 {
			t.Errorf("got %d rejections; want the probe, and hardly any more", n)
		}
	})
}

func TestPaths_whose_limit_cannot_be_foreseen_are_not_held_back_for_long(t *testing.T) {
	inScene(t, func(s *scene) {
		s.resources(map[string]int{"core": 1e6})
		s.transport.Base = distant(s.transport.Base)
		var callers sync.WaitGroup
		for i := range 10 {
			callers.Go(func() {
				for n := range 200 {
					s.get(s.a, fmt.Sprint("/", i, "-", n))
				}
			})
		}
		callers.Wait()
		if took := time.Since(s.start); took > 10*time.Second {
			t.Errorf("they took %v; want little more than the 6 s of a plain client", took)
		}
	})
}

func TestRoutes_take_bounded_memory(t *testing.T) {
	t.Parallel()
	var known routes
	for i := range 10 * maxRoutes {
		r, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, fmt.Sprint("https://example.com/", i, strings.Repeat("/a", 100)), nil)
		known.learn(r, "core")
		if got := known.limitOf(r); got != "core" || len(known.prefixes) > maxRoutes+maxRouteSegments {
			t.Fatalf("got %q and %d prefixes", got, len(known.prefixes))
		}
	}
}

func TestWindow_whose_requests_were_not_counted_is_corrected_by_a_probe(t *testing.T) {
	inScene(t, func(s *scene) {
		s.respond = func(int) *http.Response {
			// GitHub responds like this to conditional requests, which it does not count.
			return status(304, "x-ratelimit-limit: 60", "x-ratelimit-remaining: 20", "x-ratelimit-reset: "+s.start.Add(time.Hour).Format(time.RFC3339)).response()
		}
		for range 100 {
			s.get(s.a, "/user")
		}
		if n, took := len(s.arrivals()), time.Since(s.start); n != 100 || took > 6*time.Second {
			t.Errorf("%d requests took %v; want 100, with a second for each 20", n, took)
		}
	})
}

// perPath simulates an API that has a window of 15 minutes for each path in limits, and no limit for other paths. Its
// responses do not name their quota.
func (s *scene) perPath(limits map[string]int, reset func(path string) time.Duration) (rejections func() int) {
	used, rejected := make(map[string]int), 0
	s.transport.Base = roundTripper(func(r *http.Request) (*http.Response, error) {
		path, code := r.URL.Path, 200
		if limits[path] == 0 {
			return status(code).response(), nil
		}
		if used[path]++; used[path] > limits[path] {
			code = 429
			rejected++
		}
		return status(code, fmt.Sprint("x-rate-limit-limit: ", limits[path]), fmt.Sprint("x-rate-limit-remaining: ", max(limits[path]-used[path], 0)),
			fmt.Sprint("x-rate-limit-reset: ", (reset(path)-time.Since(s.start)).Seconds())).response(), nil
	})
	return func() int { return rejected }
}

func TestPaths_with_different_unnamed_limits_do_not_stop_each_other(t *testing.T) {
	for name, limits := range map[string]map[string]int{"another limit": {"/scarce": 5, "/other": 900}, "no limit": {"/scarce": 5}} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s *scene) {
				rejections := s.perPath(limits, func(string) time.Duration { return 15 * time.Minute })
				for i := range 200 {
					if i%20 == 0 {
						s.get(s.a, "/scarce")
					}
					if got := s.get(s.a, "/other"); got != "body of 200" {
						t.Fatalf("request %d got %q", i, got)
					}
				}
				s.get(s.a, "/scarce")
				if took, n := time.Since(s.start), rejections(); took > 5*time.Second || n != 6 || s.a.reset.IsZero() {
					t.Errorf("they took %v, with %d rejections and the note %v; want no wait, one rejection a call, and its reset", took, n, s.a.reset)
				}
			})
		})
	}
}

func TestWindow_is_recognized_again_after_a_response_about_another_one(t *testing.T) {
	for name, offset := range map[string]time.Duration{"a later reset": 20 * time.Second, "an earlier reset": -20 * time.Second} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s *scene) {
				rejections := s.perPath(map[string]int{"/main": 20, "/other": 20}, func(path string) time.Duration {
					return 15*time.Minute + map[string]time.Duration{"/other": offset}[path]
				})
				for _, path := range []string{"/other", "/main", "/other", "/other", "/main"} {
					s.get(s.a, path)
				}
				for range 30 {
					s.get(s.a, "/main")
				}
				if took, n := time.Since(s.start), rejections(); took > 4*time.Minute || n > 5 {
					t.Errorf("they took %v, with %d rejections; want a few, and then quick failures", took, n)
				}
			})
		})
	}
}

func TestLimits_in_a_cached_response_are_ignored(t *testing.T) {
	for header, want := range map[string]time.Duration{"Age: 600": 0, "X-From-Cache: 1": 0, "Age: 0": 6 * time.Second} {
		t.Run(header, func(t *testing.T) {
			inScene(t, func(s *scene) {
				s.script(status(200, append(tokens(0).headers, header)...))
				s.call(s.a, "first", 10)
				s.call(s.a, "next", 10)
				s.wantAbout("the next was sent", s.sentAt("next"), want)
			})
		})
	}
}

func TestLimit_whose_reset_is_always_an_hour_away_refills(t *testing.T) {
	inAnHour := withReset(func(float64) string { return unixTime(hour) })
	nearlyEmpty := func() limiter {
		bucket := leakyBucket(3600, 1, inAnHour)()
		for range 3580 {
			bucket(0, 0, http.Header{})
		}
		return bucket
	}
	simulate(t, map[string]simulation{
		"used up in a burst": {lasts: 2 * minutes, callers: 10, latency: 0.1, limiter: nearlyEmpty, allowance: 140, used: 0.9, rejected: 0.05},
		"used up slowly":     {lasts: 2 * minutes, callers: 1, latency: 0.5, limiter: nearlyEmpty, allowance: 140, used: 0.9, rejected: 0.05},
		"with slower calls":  {lasts: 2 * minutes, callers: 3, latency: 1, limiter: nearlyEmpty, runs: 4, allowance: 140, used: 0.9, rejected: 0.05},
	})
}

// distantResets are the headers of sliding limits that are used up, and completely free in an hour.
var distantResets = map[string][]string{
	"RateLimit":   {`RateLimit: "hour";r=0;t=3590`},
	"X-RateLimit": spelledOut("X-RateLimit-{Limit,Remaining,Reset}: 20, 0, 3590"),
	"a unit":      spelledOut("x-ratelimit-{limit,remaining,reset}-requests: 20, 0, 59m50s"),
}

func TestRetryAfter_overrules_a_later_reset_once(t *testing.T) {
	for name, headers := range distantResets {
		rejection := status(429, append([]string{"Retry-After: 2"}, headers...)...)
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s *scene) {
				s.script(rejection, rejection)
				_, _ = s.outcome(request(s.a.activity(s.Context(), normal), "a", 10))
				sent := s.arrivals()
				if len(sent) < 2 {
					t.Fatalf("got %d requests; want a retry", len(sent))
				}
				s.wantAbout("the first retry", sent[1].at, 2*time.Second)
				if len(sent) > 2 && sent[2].at < time.Minute {
					t.Errorf("the second retry came after %v; want a backoff of minutes", sent[2].at)
				}
			})
		})
	}
}

func TestRetryAfter_outlasts_the_response_to_an_earlier_request(t *testing.T) {
	for name, headers := range distantResets {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s *scene) {
				var requests atomic.Int32
				s.transport.Base = roundTripper(func(*http.Request) (*http.Response, error) {
					switch requests.Add(1) {
					case 1: // uses up the limit, and responds after the rejection
						pass(time.Second)
					case 2:
						return status(429, append([]string{"Retry-After: 2"}, headers...)...).response(), nil
					}
					return status(200, headers...).response(), nil
				})
				var slow sync.WaitGroup
				slow.Go(func() { s.get(s.a, "/a") })
				pass(500 * time.Millisecond)
				if got := s.get(s.b, "/a"); got != "body of 200" {
					t.Errorf("got %q; want a success", got)
				}
				s.wantAbout("the retry", time.Since(s.start), 2500*time.Millisecond)
				slow.Wait()
			})
		})
	}
}

func TestRetryAfter_leaves_a_model_provider_its_reserve(t *testing.T) {
	inScene(t, func(s *scene) {
		s.script(status(429, spelledOut("Retry-After: 1", "x-ratelimit-{limit,remaining,reset}-requests: 60, 0, 60s")...))
		s.call(s.a, "a", 10)
		s.wantAbout("the retry, for which one request and a reserve of six have to refill", s.arrivals()[1].at, 7*time.Second)
	})
}
