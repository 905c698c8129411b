//go:build unix

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/internal/accounts"
	"github.com/compozy/temporal-redis/internal/testinfra/mockprovider"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

const (
	withTransport  variant = "transport"
	withSDKRetries variant = "retries of an SDK"
)

// transportRows measure workers that are told nothing about their provider's limits.
func transportRows() []harness.Row {
	all := &once[loadResults]{measure: measureProviders}
	return []harness.Row{
		{
			Key: "provider_use", Target: harness.AtLeast(0.9),
			How: "share of a mock provider's limits that three workers use in 5 min, the worst of Anthropic's rules for input and for output, " +
				"and OpenAI's: the `Transport`; two retries as in the providers' SDKs",
			Run: all.row(func(r loadResults) harness.Outcome {
				return harness.OursOnly(harness.Part, []harness.Pair{{Ours: r[withTransport].use, Theirs: r[withSDKRetries].use}})
			}),
		},
		{
			Key: "provider_rejected", Target: harness.AtMost(0.02), How: "share of these requests that get a 429",
			Run: all.row(func(r loadResults) harness.Outcome {
				return harness.OursOnly(harness.Part, []harness.Pair{{Ours: r[withTransport].rejected, Theirs: r[withSDKRetries].rejected}})
			}),
		},
		{
			Key: "transport_overhead",
			How: "time that the `Transport` adds to a request of 8 KB that has room; a PING to Redis",
			Run: transportOverhead,
		},
	}
}

func measureProviders(ctx context.Context, env *harness.Env) (loadResults, error) {
	server, _, err := env.Redis(ctx, 1)
	if err != nil {
		return nil, err
	}
	const perToken = time.Second / 150
	anthropic := mockprovider.Account{Rules: mockprovider.Anthropic, Requests: 1000, Tokens: 500_000, Output: 100_000, PerToken: perToken}
	openAI := mockprovider.Account{Rules: mockprovider.OpenAI, Requests: 500, Tokens: 300_000, PerToken: perToken}

	var loads []*providerLoad
	for _, c := range []struct {
		name    string
		account mockprovider.Account
		mean    meanCall
	}{
		{"Anthropic, input", anthropic, meanCall{input: 8000, output: 300}},
		{"Anthropic, output", anthropic, meanCall{input: 1000, output: 1500}},
		{"OpenAI", openAI, meanCall{input: 500, output: 300}},
	} {
		for v, call := range map[variant]func(context.Context, mockprovider.Client, *rand.Rand) error{
			withTransport: c.mean.throughTransport, withSDKRetries: c.mean.withRetries,
		} {
			loads = append(loads, &providerLoad{
				queue: c.name + ", " + string(v), variant: v, account: c.account, call: call,
				options: worker.Options{Redis: redisstate.Options{URL: server.URL()}}, limit: worker.Limit{Concurrency: providerConcurrency},
			})
		}
	}
	return measureLoads(ctx, env, loads)
}

// meanCall is the mean number of input and output tokens of a call. Single calls vary from 0.5 to 1.5 times the mean.
type meanCall struct{ input, output int }

func (m meanCall) draw(random *rand.Rand) mockprovider.Request {
	return mockprovider.Request{Tokens: m.input/2 + random.IntN(m.input), Output: m.output/2 + random.IntN(m.output), MaxOutput: 4096}
}

func (m meanCall) throughTransport(ctx context.Context, provider mockprovider.Client, random *rand.Rand) error {
	provider.HTTP = &http.Client{Transport: &temporalredis.Transport{Base: provider.HTTP.Transport}}
	_, err := provider.Generate(ctx, m.draw(random))
	return err
}

// withRetries retries twice after Retry-After, as Anthropic's and OpenAI's SDKs do by default.
func (m meanCall) withRetries(ctx context.Context, provider mockprovider.Client, random *rand.Rand) error {
	request := m.draw(random)
	for retries := 0; ; retries++ {
		_, err := provider.Generate(ctx, request)
		limited, isLimited := errors.AsType[*mockprovider.RateLimitError](err)
		if !isLimited || retries == 2 {
			return err
		}
		if err := sleep(ctx, limited.RetryAfter); err != nil {
			return err
		}
	}
}

// transportOverhead measures the time that the transport adds to a request. The fake provider responds immediately, so
// all measured time is spent in the transport.
func transportOverhead(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
	_, client, err := env.Redis(ctx, redisstate.DefaultPoolSize)
	if err != nil {
		return harness.Outcome{}, err
	}
	registry, err := newRegistry(ctx, env, client)
	if err != nil {
		return harness.Outcome{}, err
	}

	body := fmt.Appendf(nil, `{"max_tokens":4096,"messages":[{"role":"user","content":%q}],"model":"mock"}`, strings.Repeat("the ", 2000))
	inActivity := accounts.NewContext(ctx, caller{registry})
	request, err := http.NewRequestWithContext(inActivity, http.MethodPost, "https://provider.test", bytes.NewReader(body))
	if err != nil {
		return harness.Outcome{}, err
	}
	transport := &temporalredis.Transport{Base: newInstantProvider()}
	rounds, err := harness.Plan{Slices: 20, Samples: 100}.Compare(ctx, env,
		func(context.Context, int) error {
			response, err := transport.RoundTrip(request)
			if err != nil {
				return err
			}
			return response.Body.Close()
		},
		func(ctx context.Context, _ int) error { return client.Ping(ctx).Err() })
	if err != nil {
		return harness.Outcome{}, err
	}
	return harness.Latency(rounds), nil
}

// instantProvider is an http.RoundTripper that immediately responds with status 200 and these headers.
type instantProvider http.Header

// newInstantProvider returns a provider that sends Anthropic's headers for three rate limits, all far from exhausted.
func newInstantProvider() instantProvider {
	h := http.Header{}
	for _, bucket := range []string{"requests", "input-tokens", "output-tokens"} {
		h.Set("anthropic-ratelimit-"+bucket+"-limit", "4000000000")
		h.Set("anthropic-ratelimit-"+bucket+"-remaining", "3999000000")
		h.Set("anthropic-ratelimit-"+bucket+"-reset", time.Now().UTC().Format(time.RFC3339))
	}
	return instantProvider(h)
}

func (p instantProvider) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusOK, Header: http.Header(p), Body: http.NoBody}, nil
}

// caller is a stub that lets the transport run outside an activity. It implements accounts.Caller, and also
// accounts.Wait, because an account's first requests may have to wait.
type caller struct{ registry *accounts.Registry }

func (c caller) Accounts() *accounts.Registry { return c.registry }
func (caller) Priority() int                  { return 3 }
func (caller) NoteReset(time.Time)            {}
func (caller) NoteCanceled()                  {}
func (c caller) BeginWait() accounts.Wait     { return c }
func (caller) Report(accounts.Forecast)       {}
func (caller) Stopped() <-chan struct{}       { return nil }
func (caller) End()                           {}
