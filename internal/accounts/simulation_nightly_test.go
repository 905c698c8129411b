//go:build integration && nightly

package accounts

import (
	"context"
	"net/http"
	"sync"
	"testing"
	"time"

	mock "github.com/compozy/temporal-redis/internal/testinfra/mockprovider"
)

var (
	// smallClaude and smallRead have a twentieth of the input tokens of claude and read, which makes many runs cheap.
	smallClaude = with(claude, func(a *mock.Account) { a.Tokens /= 20 })
	smallRead   = mock.Request{Tokens: read.Tokens / 20, Output: read.Output}
)

func TestTransport_keeps_to_further_rules_of_providers(t *testing.T) {
	checkBatches(t, map[string]batch{
		"headers show the moment of the request": {
			account: with(gpt, func(a *mock.Account) { a.IsEarly = true }),
			calls:   400, shapes: []mock.Request{write}, concurrency: 200, within: 310 * time.Second, rejected: 0.02,
		},
		"a counter for each minute": {
			account: with(gpt, func(a *mock.Account) { a.Rules, a.Requests, a.RequestWindow = mock.Azure, 1800, 10*time.Second }),
			calls:   200, shapes: []mock.Request{short}, within: 200 * time.Second, rejected: 0.02,
		},
		"input and output in turn": {
			account: claude, calls: 240, shapes: []mock.Request{{Tokens: 15_000, Output: 200}, {Tokens: 500, Output: 3000}},
			within: 220 * time.Second, rejected: 0.02,
		},
		"cache reads do not count": {
			account: claude, calls: 200, shapes: []mock.Request{{Tokens: 500, Cached: 100_000, Output: 600}},
			within: 60 * time.Second, rejected: 0,
		},
		"a cached prompt is larger than the bucket": {
			account: with(claude, func(a *mock.Account) { a.Tokens = 30_000 }),
			calls:   40, shapes: []mock.Request{{Tokens: 300, Cached: 100_000, Output: 600}}, within: 20 * time.Second, rejected: 0,
		},
		"calls of a third of the bucket": {
			account: claude, calls: 14, shapes: []mock.Request{{Tokens: 150_000, Output: 600}}, within: 240 * time.Second, rejected: 0.15,
		},
		"streams of a minute": {
			account: with(claude, func(a *mock.Account) { a.PerToken = time.Second / 100 }),
			calls:   70, shapes: []mock.Request{{Tokens: 1000, Output: 6000, IsStream: true}}, concurrency: 40,
			within: 240 * time.Second, rejected: 0.15,
		},
		"requests are limited for each second": {
			account: with(claude, func(a *mock.Account) { a.Requests, a.RequestWindow = 120, time.Second }),
			calls:   120, shapes: []mock.Request{short}, within: 85 * time.Second, rejected: 0.1,
		},
		"hundreds of requests a second": {
			account: with(gpt, func(a *mock.Account) { a.Requests, a.RequestWindow, a.Tokens = 12_000, time.Second, 1e9 }),
			calls:   3000, shapes: []mock.Request{{Tokens: 10, Output: 30}}, concurrency: 200, within: 18 * time.Second, rejected: 0.02,
		},
		"no headers": {
			account: with(smallClaude, func(a *mock.Account) { a.IsSilent = true }),
			calls:   220, shapes: []mock.Request{smallRead}, runs: 32, within: 175 * time.Second, rejected: 0.4,
		},
		"another program uses half the key": {
			account: claude, calls: 180, shapes: []mock.Request{read}, beside: neighbor, within: 270 * time.Second, rejected: 0.02,
		},
		"overloaded for a minute": {
			account: smallClaude, calls: 80, shapes: []mock.Request{smallRead}, beside: rejectAll(529), runs: 24, within: 92 * time.Second, rejected: 0.33,
		},
		"a spend cap for a minute": {
			account: smallClaude, calls: 80, shapes: []mock.Request{smallRead}, beside: rejectAll(429), runs: 24, within: 92 * time.Second, rejected: 0.33,
		},
		"Redis refuses for a minute": {
			account: claude, calls: 200, shapes: []mock.Request{read}, beside: outage(refuses), within: 155 * time.Second, rejected: 0.02,
		},
	})
}

func TestFurther_limits_without_headers_are_found_by_rejections(t *testing.T) {
	const long = 2 * minutes
	simulate(t, map[string]simulation{
		"1 a second": {
			lasts: 10 * minutes, callers: 50, latency: 2, limiter: tokenBucket(1, 60, false), runs: 12, allowance: 660, used: 0.9, rejected: 0.35,
		},
		"10 a second, no burst": {
			lasts: long, callers: 100, latency: 0.5, limiter: tokenBucket(10, 1, false), runs: 8, allowance: 1200, used: 0.6, rejected: 0.35,
		},
		"10 a second, for 20 s": {
			lasts: 20 * second, callers: 40, latency: 0.05, limiter: tokenBucket(10, 10, false), runs: 4, allowance: 210, used: 0.8, rejected: 0.35,
		},
		"10 a second, for 20 s, with errors": {
			lasts: 20 * second, callers: 40, latency: 0.05, errors: 0.1, limiter: tokenBucket(10, 10, false), runs: 9, allowance: 189, used: 0.8, rejected: 0.42,
		},
		"10 a second, for 20 s, with Retry-After": {
			lasts: 20 * second, callers: 40, latency: 0.05, limiter: tokenBucket(10, 10, true), runs: 4, allowance: 210, used: 0.8, rejected: 0.35,
		},
		"10 a second, with a call that is always rejected": {
			lasts: long, callers: 100, latency: 0.5, alwaysRejected: 1, limiter: tokenBucket(10, 10, false), allowance: 1210, used: 0.9, rejected: 0.35,
		},
		"300 a second": {
			lasts: 20 * second, callers: 300, latency: 0.1, limiter: tokenBucket(300, 30, false), allowance: 6030, used: 0.8, rejected: 0.35,
		},
		"300 a second, with errors": {
			lasts: 20 * second, callers: 40, latency: 0.05, errors: 0.1, limiter: tokenBucket(300, 300, false), allowance: 5670, used: 0.8, rejected: 0.35,
		},
		"120 in each minute": {
			lasts: 5 * minutes, callers: 50, latency: 2, limiter: fixedWindow(120, 60, nothing), allowance: 600, used: 0.9, rejected: 0.4,
		},
		"10 concurrently": {lasts: long, callers: 50, latency: 1, limiter: concurrently(10), runs: 4, allowance: 1200, used: 0.75, rejected: 0.35},
		"8 concurrently, for 20 s": {
			lasts: 20 * second, callers: 40, latency: 0.25, limiter: concurrently(8), runs: 4, allowance: 640, used: 0.7, rejected: 0.35,
		},
	})
}

func neighbor(ctx context.Context, p *mock.Provider, _ *memoryStore) {
	var calls sync.WaitGroup
	defer calls.Wait()
	for ctx.Err() == nil {
		calls.Go(func() { _, _ = p.Client().Generate(ctx, read) }) // Failures of the other program do not matter here.
		pass(1920 * time.Millisecond)
	}
}

func rejectAll(status int) func(context.Context, *mock.Provider, *memoryStore) {
	return func(_ context.Context, p *mock.Provider, _ *memoryStore) {
		pass(10 * time.Second)
		p.RejectAll(status, time.Minute)
	}
}

func concurrently(most int) func() limiter {
	return func() limiter {
		ends := make([]float64, most)
		return func(now, latency float64, _ http.Header) bool {
			for i, end := range ends {
				if end <= now {
					ends[i] = now + latency
					return true
				}
			}
			return false
		}
	}
}

func nothing(http.Header, int, int, float64, bool) {}
