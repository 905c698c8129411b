//go:build unix

package main

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/internal/testinfra/mockprovider"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// The mean call has 6,600 tokens and takes 3.3 s. With all 20 permits in use, the calls in flight take a third of the
// provider's token bucket, and the workers would spend tokens six times as fast as the budget allows.
const (
	tokensPerMinute = 400_000
	smallestCall    = 1200
	largestCall     = 10 * smallestCall
	timePerToken    = 500 * time.Microsecond
)

// tokenRows measure how well workers keep to the token budget of a mock provider. All variants run at the same time.
func tokenRows() []harness.Row {
	all := &once[loadResults]{measure: measureTokens}
	return []harness.Row{
		{
			Key: "token_use", Target: harness.AtLeast(0.9),
			How: "share of a provider's budget that three workers use in 5 min, the worst of one Redis, a Cluster and three lock masters: " +
				"queue limit with `Spend` and `Backoff`; only a concurrency limit",
			Run: all.row(func(r loadResults) harness.Outcome {
				return harness.OursOnly(harness.Part, []harness.Pair{{Ours: r[withBudget].use, Theirs: r[concurrencyOnly].use}})
			}),
		},
		{
			Key: "token_rejected", Target: harness.AtMost(0.02), How: "share of these calls that get a 429",
			Run: all.row(func(r loadResults) harness.Outcome {
				return harness.OursOnly(harness.Part, []harness.Pair{{Ours: r[withBudget].rejected, Theirs: r[concurrencyOnly].rejected}})
			}),
		},
		{
			Key: "token_backoff", Target: harness.AtMost(1000),
			How: "longest time in ms from a 429 to a call during its `Retry-After`: the provider has half the budget that the workers assume; " +
				"only a concurrency limit",
			Run: all.row(func(r loadResults) harness.Outcome {
				ours, theirs := r[budgetHalved].latest.Microseconds(), r[concurrencyOnly].latest.Microseconds()
				return harness.Outcome{Value: float64(ours) / 1000, Ours: float64(ours), Theirs: float64(theirs), Unit: harness.Microseconds}
			}),
		},
	}
}

// The variants of the token benchmark. The workers' budget equals the provider's, or the provider allows only half of
// it, or the workers have no budget.
const (
	withBudget      variant = "budget"
	budgetHalved    variant = "budget secretly halved"
	concurrencyOnly variant = "concurrency only"
)

func measureTokens(ctx context.Context, env *harness.Env) (loadResults, error) {
	deployments, err := startDeployments(ctx, env)
	if err != nil {
		return nil, err
	}
	var loads []*providerLoad
	for _, d := range deployments {
		for _, v := range []variant{withBudget, budgetHalved, concurrencyOnly} {
			loads = append(loads, newTokenLoad(d, v))
		}
	}
	return measureLoads(ctx, env, loads)
}

// deployment is a way to run Redis.
type deployment struct {
	name    string
	options worker.Options
}

func startDeployments(ctx context.Context, env *harness.Env) ([]deployment, error) {
	var urls []string
	for range 5 {
		server, _, err := env.Redis(ctx, 1)
		if err != nil {
			return nil, err
		}
		urls = append(urls, server.URL())
	}
	dir, err := env.Dir()
	if err != nil {
		return nil, err
	}
	cluster, err := redistest.RunCluster(ctx, dir)
	if err != nil {
		return nil, err
	}
	env.OnClose(cluster.Close)
	return []deployment{
		{"one Redis", worker.Options{Redis: redisstate.Options{URL: urls[0]}}},
		{"Cluster", worker.Options{Redis: redisstate.Options{URL: cluster.URL()}}},
		// LockQuarantine is turned off, because lock masters otherwise grant nothing for a while after they start.
		{"three lock masters", worker.Options{Redis: redisstate.Options{URL: urls[1]}, LockURLs: urls[2:], LockQuarantine: -1}},
	}, nil
}

func newTokenLoad(d deployment, v variant) *providerLoad {
	load := &providerLoad{
		queue: d.name + ", " + string(v), variant: v, options: d.options,
		limit:   worker.Limit{Concurrency: providerConcurrency, TokensPerMinute: tokensPerMinute},
		account: mockprovider.Account{Tokens: tokensPerMinute, PerToken: timePerToken},
		call:    v.call,
	}
	switch v {
	case budgetHalved:
		load.account.Tokens /= 2
	case concurrencyOnly:
		load.limit.TokensPerMinute = 0
	}
	return load
}

// call calls the provider, and reports the tokens with Spend only afterwards. That way of using Spend
// overshoots the budget the most.
func (v variant) call(ctx context.Context, provider mockprovider.Client, random *rand.Rand) error {
	used, err := provider.Generate(ctx, mockprovider.Request{Tokens: smallestCall + random.IntN(largestCall-smallestCall+1)})
	if v == concurrencyOnly {
		return err
	}
	if limited, ok := errors.AsType[*mockprovider.RateLimitError](err); ok {
		return cmp.Or(activities.Backoff(ctx, limited.RetryAfter), err)
	}
	if err != nil {
		return err
	}
	return activities.Spend(ctx, used)
}
