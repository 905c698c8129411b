//go:build unix

package main

import (
	"context"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/internal/accounts"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/redisstate"
)

// apiRows measure the transport against an API whose rate limit is never reached, so any delay that the transport adds
// is a pure loss.
func apiRows() []harness.Row {
	return []harness.Row{
		{
			Key: "provider_flaky", Target: harness.AtLeast(0.95),
			How: "calls of 500 ms that 40 callers complete while 10 % fail at random and one call is always rejected: " +
				"the `Transport`; two retries as in the providers' SDKs, and then one after a second",
			Run: apiLoad{callers: 40, hopeless: 1, latency: 500 * time.Millisecond, errors: 0.1, seconds: 30}.compare,
		},
		{
			Key: "api_rate", Target: harness.AtLeast(0.9),
			How: "requests a second of 200 callers through one account that has room, with a latency of 100 ms: the `Transport`; a plain client",
			Run: apiLoad{callers: 200, latency: 100 * time.Millisecond, seconds: 10}.compare,
		},
	}
}

// apiLoad describes a local mock API that reports a rate limit far above the load, and callers that send requests in a
// loop. hopeless is the number of additional callers whose requests always get a 429.
type apiLoad struct {
	callers, hopeless int
	latency           time.Duration
	errors            float64 // the share of requests that get a 503
	seconds           int
}

func (l apiLoad) compare(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
	_, client, err := env.Redis(ctx, redisstate.DefaultPoolSize)
	if err != nil {
		return harness.Outcome{}, err
	}
	registry, err := newRegistry(ctx, env, client)
	if err != nil {
		return harness.Outcome{}, err
	}
	base := &http.Transport{MaxIdleConnsPerHost: l.callers + l.hopeless}
	defer base.CloseIdleConnections()
	inActivity := accounts.NewContext(ctx, caller{registry})
	var pairs []harness.Pair
	for range env.Size(3, 1) {
		lasts := time.Duration(env.Size(l.seconds, 2)) * time.Second
		pairs = append(pairs, harness.Pair{
			Ours:   l.callsPerSecond(inActivity, &temporalredis.Transport{Base: base}, lasts),
			Theirs: l.callsPerSecond(ctx, sdkRetries{base}, lasts),
		})
	}
	return harness.Ratio(harness.PerSecond, pairs), ctx.Err()
}

// newRegistry creates a registry of accounts, like the one in which each worker process tracks rate limits.
func newRegistry(ctx context.Context, env *harness.Env, client redis.UniversalClient) (*accounts.Registry, error) {
	space, err := keys.NewSpace("bench", "")
	if err != nil {
		return nil, err
	}
	registry := accounts.NewRegistry(client, space, telemetry.Discard())
	env.Cleanup(func() error { return registry.Close(context.WithoutCancel(ctx)) })
	return registry, nil
}

// callsPerSecond runs the callers for the given time, and returns the rate of successful calls. It starts a new API
// server each time, so the transport sees a new account and knows nothing from earlier rounds.
func (l apiLoad) callsPerSecond(ctx context.Context, transport http.RoundTripper, lasts time.Duration) float64 {
	api := httptest.NewServer(l.handler())
	defer api.Close()
	ctx, cancel := context.WithTimeout(ctx, lasts)
	defer cancel()

	var completed atomic.Int64
	var callers sync.WaitGroup
	for i := range l.callers + l.hopeless {
		url := api.URL
		if i >= l.callers {
			url += "/hopeless"
		}
		callers.Go(func() {
			for ctx.Err() == nil {
				if succeeds(ctx, transport, url) {
					completed.Add(1)
				} else {
					_ = sleep(ctx, time.Second) // the delay of a retry in Temporal; the loop checks ctx
				}
			}
		})
	}
	callers.Wait()
	return float64(completed.Load()) / lasts.Seconds()
}

func (l apiLoad) handler() http.HandlerFunc {
	var remaining atomic.Int64
	remaining.Store(1_000_000)
	reset := strconv.FormatInt(time.Now().Add(time.Hour).Unix(), 10)
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Ratelimit-Limit", "1000000")
		w.Header().Set("X-Ratelimit-Remaining", strconv.FormatInt(remaining.Add(-1), 10))
		w.Header().Set("X-Ratelimit-Reset", reset)
		switch {
		case strings.HasSuffix(r.URL.Path, "hopeless"):
			w.WriteHeader(http.StatusTooManyRequests)
		case rand.Float64() < l.errors:
			w.WriteHeader(http.StatusServiceUnavailable)
		default:
			_ = sleep(r.Context(), l.latency) // fails only if the client has left
		}
	}
}

func succeeds(ctx context.Context, transport http.RoundTripper, url string) bool {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return false
	}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	_, err = io.Copy(io.Discard, response.Body)
	return err == nil && response.StatusCode == http.StatusOK
}

// sdkRetries retries twice, after up to half a second and up to a second, as Anthropic's and OpenAI's SDKs do.
type sdkRetries struct{ base http.RoundTripper }

func (s sdkRetries) RoundTrip(request *http.Request) (*http.Response, error) {
	for backoff := 500 * time.Millisecond; ; backoff *= 2 {
		response, err := s.base.RoundTrip(request)
		if err != nil || response.StatusCode == http.StatusOK || backoff > time.Second {
			return response, err
		}
		_ = response.Body.Close()
		if err := sleep(request.Context(), backoff-rand.N(backoff/4)); err != nil {
			return nil, err
		}
	}
}
