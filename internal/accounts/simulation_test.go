package accounts

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/compozy/temporal-redis/internal/accounts/limitheader"
	"github.com/compozy/temporal-redis/internal/testinfra/seed"
)

// simulation describes callers on several workers that never run out of work, and an API that need not report its
// limits. It runs in virtual time. The seed decides the API's errors and latencies, but not the jitter of backoffs.
type simulation struct {
	lasts                   time.Duration
	callers, alwaysRejected int     // alwaysRejected counts additional callers whose requests are always rejected.
	workers                 int     // workers is the number of processes. 0 means two.
	paths                   int     // The callers are spread over this many URL paths. 0 means one.
	latency                 float64 // latency is the mean duration of an accepted request, in seconds.
	errors                  float64 // errors is the share of requests that are rejected at random.
	runs                    int     // The bounds apply to the mean of this many runs. 0 means one run.
	outage                  time.Duration
	retryAfter              float64        // Rejections that the limiter did not cause have this Retry-After, in seconds.
	limiter                 func() limiter // limiter creates the API's limit. nil means that the API has no limit.

	// allowance is the most requests that can succeed. If it is 0, the simulation measures how many succeed with plain
	// retries, without the transport.
	allowance float64
	// used is the share of allowance that has to succeed at least. rejected is the share of all requests that may be
	// rejected at most.
	used, rejected float64
	// maxScripts is the most scripts that Redis may run for each request. 0 means any number.
	maxScripts float64
}

// limiter decides whether the API accepts a request at the time now, in seconds, and sets the response's headers. It is
// called under a mutex.
type limiter func(now, latency float64, h http.Header) (isAccepted bool)

func tokenBucket(rate, burst float64, namesTime bool) func() limiter {
	return func() limiter {
		tokens, refilled := burst, 0.0
		return func(now, _ float64, h http.Header) bool {
			tokens, refilled = min(tokens+(now-refilled)*rate, burst), now
			if tokens >= 1 {
				tokens--
				return true
			}
			if namesTime {
				h.Set("Retry-After", fmt.Sprint(math.Ceil((1-tokens)/rate)))
			}
			return false
		}
	}
}

// report writes the headers that describe a limit which resets in the given number of seconds.
type report func(h http.Header, limit, remaining int, reset float64, isAccepted bool)

func onlyRetryAfter(h http.Header, _, _ int, reset float64, isAccepted bool) {
	if !isAccepted {
		h.Set("Retry-After", fmt.Sprint(math.Ceil(reset)))
	}
}

// withReset returns a report of the limit, the remaining count and the reset. format writes the reset, and returns ""
// for an API that reports none.
func withReset(format func(seconds float64) string) report {
	return func(h http.Header, limit, remaining int, reset float64, _ bool) {
		h.Set("X-Ratelimit-Limit", strconv.Itoa(limit))
		h.Set("X-Ratelimit-Remaining", strconv.Itoa(remaining))
		h.Set("X-Ratelimit-Reset", format(reset))
	}
}

func unixTime(seconds float64) string {
	return fmt.Sprint(time.Now().Add(durationOf(seconds + 1e-6)).Unix())
}
func wholeSeconds(seconds float64) string { return fmt.Sprint(math.Ceil(seconds)) }
func milliseconds(seconds float64) string { return fmt.Sprint(int(1000 * seconds)) }
func noReset(float64) string              { return "" }

func fixedWindow(limit int, length float64, r report) func() limiter {
	return func() limiter {
		left, ends := 0, 0.0
		return func(now, _ float64, h http.Header) bool {
			if now >= ends {
				left, ends = limit, (math.Floor(now/length)+1)*length
			}
			isAccepted := left > 0
			left = max(left-1, 0)
			r(h, limit, left, ends-now, isAccepted)
			return isAccepted
		}
	}
}

// slidingWindow counts the requests of the current window, plus those of the previous window in proportion to how much
// of that window is still in range. The reported reset is the end of the current window.
func slidingWindow(limit int, length float64) func() limiter {
	const offset = 0.6 // The offset keeps the windows from beginning at whole seconds.
	return func() limiter {
		counts := make(map[float64]float64)
		return func(now, _ float64, h http.Header) bool {
			number, passed := math.Modf((now + offset) / length)
			left := limit - int(math.Round(counts[number-1]*(1-passed)+counts[number]))
			withReset(unixTime)(h, limit, max(left-1, 0), (1-passed)*length, left > 0)
			if left <= 0 {
				h.Set("Retry-After", fmt.Sprint(length))
				return false
			}
			counts[number]++
			return true
		}
	}
}

// leakyBucket is a limiter that drains at a steady rate. Its reported reset is the time until it has drained
// completely.
func leakyBucket(size int, rate float64, r report) func() limiter {
	return func() limiter {
		used, at := 0.0, 0.0
		return func(now, _ float64, h http.Header) bool {
			used, at = max(used-(now-at)*rate, 0), now
			isAccepted := used+1 <= float64(size)
			if isAccepted {
				used++
			}
			r(h, size, int(float64(size)-used), used/rate, isAccepted)
			return isAccepted
		}
	}
}

// unenforced is a limiter that accepts all requests, but always reports that nothing remains.
func unenforced(reset float64) func() limiter {
	return func() limiter {
		return func(_, _ float64, h http.Header) bool {
			withReset(wholeSeconds)(h, 100, 0, reset, true)
			return true
		}
	}
}

const second, minutes = time.Second, time.Minute

// Promise: sporadic-429s
func TestRejections_that_are_not_the_accounts_slow_nobody_else(t *testing.T) {
	simulate(t, map[string]simulation{
		"no errors":                      {lasts: minutes, callers: 20, latency: 2, used: 0.95},
		"10 % errors":                    {lasts: 5 * minutes, callers: 20, latency: 2, errors: 0.1, used: 0.95, rejected: 0.15},
		"30 % errors":                    {lasts: 5 * minutes, callers: 20, latency: 2, errors: 0.3, used: 0.85, rejected: 0.35},
		"50 % errors":                    {lasts: 5 * minutes, callers: 20, latency: 2, errors: 0.5, runs: 3, used: 0.6, rejected: 0.55},
		"80 % errors":                    {lasts: 5 * minutes, callers: 20, latency: 2, errors: 0.8, runs: 3, used: 0.2, rejected: 0.85},
		"a fast API":                     {lasts: 20 * second, callers: 20, latency: 0.1, errors: 0.1, used: 0.9, rejected: 0.15},
		"calls of 30 s":                  {lasts: 15 * minutes, callers: 20, latency: 30, errors: 0.1, used: 0.93, rejected: 0.15},
		"Retry-After 1":                  {lasts: 5 * minutes, callers: 20, latency: 2, errors: 0.1, retryAfter: 1, used: 0.95, rejected: 0.15},
		"Retry-After 5":                  {lasts: 5 * minutes, callers: 20, latency: 2, errors: 0.1, retryAfter: 5, used: 0.9, rejected: 0.15},
		"Retry-After 5, fast":            {lasts: minutes, callers: 30, latency: 0.1, errors: 0.1, retryAfter: 5, used: 0.8, rejected: 0.15},
		"1 call that is always rejected": {lasts: 5 * minutes, callers: 20, latency: 2, alwaysRejected: 1, used: 0.95, rejected: 0.05},
		"5 such calls":                   {lasts: 5 * minutes, callers: 20, latency: 2, alwaysRejected: 5, used: 0.95, rejected: 0.1},
		"with Retry-After 5":             {lasts: 5 * minutes, callers: 20, latency: 2, alwaysRejected: 5, retryAfter: 5, used: 0.95, rejected: 0.1},
		"beside 2 other callers":         {lasts: 5 * minutes, callers: 2, latency: 2, alwaysRejected: 5, runs: 12, used: 0.7, rejected: 0.55},
	})
}

// Promise: workers-slow-together
// The other cases of this test are in simulation_nightly_test.go.
func TestLimits_without_headers_are_found_by_rejections(t *testing.T) {
	const long = 2 * minutes
	simulate(t, map[string]simulation{
		"an outage of a minute": {lasts: 5 * minutes, callers: 30, latency: 2, outage: minutes, used: 0.9, rejected: 0.03},
		"10 a second": {
			lasts: long, callers: 100, latency: 0.5, limiter: tokenBucket(10, 10, false), allowance: 1210, used: 0.9, rejected: 0.35,
		},
		"120 in each minute, with Retry-After": {
			lasts: 5 * minutes, callers: 50, latency: 2, limiter: fixedWindow(120, 60, onlyRetryAfter), allowance: 600, used: 0.95, rejected: 0.2,
		},
	})
}

func TestLimits_with_headers_are_used_up_with_few_rejections(t *testing.T) {
	windows := func(n, limit int, length float64, r report, used, rejected float64) simulation {
		return simulation{
			lasts: durationOf(float64(n) * length), callers: 30, latency: 0.1, limiter: fixedWindow(limit, length, r),
			allowance: float64(n * limit), used: used, rejected: rejected,
		}
	}
	bucket := func(size int, rate float64, r report, used, rejected float64) simulation {
		return simulation{
			lasts: 2 * minutes, callers: 30, latency: 0.1, limiter: leakyBucket(size, rate, r),
			allowance: float64(size) + 120*rate, used: used, rejected: rejected,
		}
	}
	simulate(t, map[string]simulation{
		"windows with a Unix time":                      windows(4, 100, 60, withReset(unixTime), 0.99, 0.01),
		"windows of 3 s with a Unix time":               windows(20, 50, 3, withReset(unixTime), 0.99, 0.01),
		"windows of 1 s with a Unix time":               windows(60, 20, 1, withReset(unixTime), 0.9, 0.05),
		"windows with seconds":                          windows(10, 100, 10, withReset(wholeSeconds), 0.99, 0.01),
		"windows with bare milliseconds":                windows(4, 100, 60, withReset(milliseconds), 0.99, 0.02),
		"windows of a minute without resets":            windows(4, 100, 60, withReset(noReset), 0.9, 0.15),
		"windows of 1 s without resets":                 windows(60, 50, 1, withReset(noReset), 0.7, 0.2),
		"windows of 3 requests a second without resets": windows(240, 3, 1, withReset(noReset), 0.5, 0.35),
		"a bucket with a reset":                         bucket(100, 10, withReset(wholeSeconds), 0.9, 0.02),
		"a slow bucket with a Unix time":                bucket(100, 0.5, withReset(unixTime), 0.85, 0.02),
		"a bucket without a reset":                      bucket(40, 2, withReset(noReset), 0.9, 0.02),
		"windows of 1 s with seconds": {
			lasts: minutes, callers: 30, latency: 0.1, limiter: fixedWindow(20, 1, withReset(wholeSeconds)), runs: 4, allowance: 1200, used: 0.8, rejected: 0.05,
		},
		"windows of 1 s with slower calls": {
			lasts: minutes, callers: 30, latency: 0.4, limiter: fixedWindow(10, 1, withReset(wholeSeconds)), runs: 8, allowance: 600, used: 0.85, rejected: 0.12,
		},
		"a sliding window": {
			lasts: 20 * second, callers: 40, latency: 0.05, limiter: slidingWindow(100, 5), allowance: 400, used: 0.8, rejected: 0.1,
		},
		"a limit that is not enforced":          {lasts: minutes, callers: 10, latency: 0.5, limiter: unenforced(30), used: 0.9},
		"one for an hour that is not enforced":  {lasts: minutes, callers: 10, latency: 0.5, limiter: unenforced(3600), used: 0.9},
		"one for a moment that is not enforced": {lasts: minutes, callers: 10, latency: 0.5, limiter: unenforced(0), used: 0.9},
	})
}

func simulate(t *testing.T, all map[string]simulation) {
	t.Parallel()
	for name, s := range all {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			allowance := s.allowance
			if allowance == 0 {
				synctest.Test(t, func(t *testing.T) { allowance = s.run(t, 0, false).accepted })
			}
			var got tally
			runs := max(s.runs, 1)
			for i := range runs {
				synctest.Test(t, func(t *testing.T) {
					one := s.run(t, uint64(i), true)
					got = tally{got.accepted + one.accepted, got.rejected + one.rejected, got.failed + one.failed, got.scripts + one.scripts}
				})
			}
			used, rejected := got.accepted/allowance/float64(runs), got.rejected/(got.accepted+got.rejected)
			scripts := got.scripts / (got.accepted + got.rejected)
			t.Logf("%.0f %% used, %.0f %% rejected, %.1f scripts for each request", 100*used, 100*rejected, scripts)
			if s.maxScripts > 0 && scripts > s.maxScripts {
				t.Errorf("want at most %v scripts for each request", s.maxScripts)
			}
			if used < s.used || rejected > s.rejected || got.failed > 0 {
				t.Errorf("%v calls failed; want none, at least %.0f %% used, and at most %.0f %% rejected", got.failed, 100*s.used, 100*s.rejected)
			}
		})
	}
}

type tally struct{ accepted, rejected, failed, scripts float64 }

// simulatedAPI is the http.RoundTripper that plays the API in a simulation.
type simulatedAPI struct {
	simulation
	start time.Time

	mu     sync.Mutex
	limits limiter
	random *rand.Rand
	count  tally
}

func (s simulation) newAPI(number uint64) *simulatedAPI {
	api := &simulatedAPI{simulation: s, start: time.Now(), random: rand.New(rand.NewPCG(seed.Get(), 2+number))}
	if s.limiter != nil {
		api.limits = s.limiter()
	}
	return api
}

func (s simulation) run(t *testing.T, number uint64, hasTransport bool) tally {
	// A synctest bubble begins in 2000, when a Unix time was too small to be recognized as one in a header.
	pass(20 * 365 * 24 * time.Hour)
	api := s.newAPI(number)
	var transport http.RoundTripper = sdkRetries{distant(api)}
	if hasTransport {
		transport = Transport{Base: distant(api)}
	}
	redis := newMemoryStore()
	workers := newProcesses(t, redis, cmp.Or(s.workers, 2))
	ctx, cancel := context.WithTimeout(t.Context(), s.lasts)
	defer cancel()

	var callers sync.WaitGroup
	for i := range s.callers + s.alwaysRejected {
		path := fmt.Sprint("/other/", i%max(s.paths, 1))
		if i >= s.callers {
			path = "/rejected"
		}
		callers.Go(func() {
			pass(time.Duration(i*37%100) * time.Millisecond)
			for ctx.Err() == nil {
				api.call(workers[i%len(workers)].activity(ctx, normal), transport, path)
			}
		})
	}
	callers.Wait()
	api.count.scripts = float64(redis.requestCount())
	return api.count
}

func (api *simulatedAPI) call(ctx context.Context, transport http.RoundTripper, path string) {
	r, _ := http.NewRequestWithContext(ctx, http.MethodGet, "https://api.example.com"+path, nil)
	response, err := transport.RoundTrip(r)
	if err == nil {
		_ = response.Body.Close()
	}
	// A failure at the very end does not count: the first call's MaxWait can end at the same instant as the simulation.
	isOver := time.Since(api.start) >= api.lasts
	if path != "/rejected" && !isOver && (err != nil || response.StatusCode != http.StatusOK) {
		api.mu.Lock()
		api.count.failed++
		api.mu.Unlock()
		pass(time.Second) // Temporal waits for a second before it retries an activity.
	}
}

func (api *simulatedAPI) RoundTrip(r *http.Request) (*http.Response, error) {
	response := &http.Response{StatusCode: http.StatusTooManyRequests, Header: http.Header{}, Body: http.NoBody}
	if latency, isAccepted := api.decide(r, response.Header); isAccepted {
		response.StatusCode = http.StatusOK
		pass(latency)
	}
	return response, nil
}

func (api *simulatedAPI) decide(r *http.Request, h http.Header) (_ time.Duration, isAccepted bool) {
	api.mu.Lock()
	defer api.mu.Unlock()
	now := time.Since(api.start)
	latency := api.latency * (0.5 + api.random.Float64())
	isDown := now > api.lasts/3 && now < api.lasts/3+api.outage
	switch {
	case now >= api.lasts:
		return 0, true
	case api.limits != nil && !api.limits(now.Seconds(), latency, h):
	case isDown, strings.HasSuffix(r.URL.Path, "rejected"), api.random.Float64() < api.errors:
		if api.retryAfter > 0 {
			h.Set("Retry-After", fmt.Sprint(api.retryAfter))
		}
	default:
		api.count.accepted++
		return durationOf(latency), true
	}
	api.count.rejected++
	return 0, false
}

// sdkRetries is the control that the transport is compared with. Each request retries by itself, as in the providers'
// SDKs, but without a maximum number of attempts.
type sdkRetries struct{ base http.RoundTripper }

func (s sdkRetries) RoundTrip(r *http.Request) (*http.Response, error) {
	for backoff := 440 * time.Millisecond; ; backoff = min(2*backoff, 7*time.Second) {
		response, err := s.base.RoundTrip(r)
		if err != nil || response.StatusCode == http.StatusOK || r.Context().Err() != nil {
			return response, err
		}
		_ = response.Body.Close()
		if named := limitheader.Parse(response.Header, time.Now()).RetryAfter(); named > 0 {
			pass(named)
		} else {
			pass(backoff)
		}
	}
}
