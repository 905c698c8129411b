//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/internal/testinfra/mockprovider"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// The mean call has 6,600 tokens and takes 3.3 s, so all permits together use a third of the provider's bucket.
const (
	tokensPerMinute  = 400_000
	tokenConcurrency = 20
	smallestCall     = 1200
	largestCall      = 10 * smallestCall
	timePerToken     = 500 * time.Microsecond
	tokenCallers     = 24 // workflows that call one after the other; they fill all permits, which is six times the budget
)

// tokenRows measure workers in front of a provider. All variants run at the same time.
func tokenRows() []harness.Row {
	all := &once[tokenResults]{measure: measureTokens}
	return []harness.Row{
		{
			Key: "token_use", Target: harness.AtLeast(0.9),
			How: "share of a provider's budget that three workers use in 5 min, the worst of one Redis, a Cluster and three lock masters: " +
				"queue limit with `Spend` and `Backoff`; only a concurrency limit",
			Run: all.row(func(r tokenResults) harness.Outcome {
				return harness.OursOnly(harness.Part, []harness.Pair{{Ours: r[withBudget].use, Theirs: r[concurrencyOnly].use}})
			}),
		},
		{
			Key: "token_rejected", Target: harness.AtMost(0.02), How: "share of these calls that get a 429",
			Run: all.row(func(r tokenResults) harness.Outcome {
				return harness.OursOnly(harness.Part, []harness.Pair{{Ours: r[withBudget].rejected, Theirs: r[concurrencyOnly].rejected}})
			}),
		},
		{
			Key: "token_backoff", Target: harness.AtMost(1000),
			How: "longest time in ms from a 429 to a call during its `Retry-After`: the provider has half the budget that the workers assume; " +
				"only a concurrency limit",
			Run: all.row(func(r tokenResults) harness.Outcome {
				ours, theirs := r[budgetHalved].latest.Microseconds(), r[concurrencyOnly].latest.Microseconds()
				return harness.Outcome{Value: float64(ours) / 1000, Ours: float64(ours), Theirs: float64(theirs), Unit: harness.Microseconds}
			}),
		},
	}
}

// variant is what workers and provider know of the budget.
type variant string

const (
	withBudget      variant = "budget"
	budgetHalved    variant = "budget secretly halved"
	concurrencyOnly variant = "concurrency only"
)

// tokenResults has the worst figures of each variant over all deployments of Redis.
type tokenResults map[variant]tokenFigures

type tokenFigures struct {
	use, rejected float64
	latest        time.Duration // from a 429 to a call during its Retry-After
}

func (r tokenResults) add(v variant, f tokenFigures) {
	if other, found := r[v]; found {
		f = tokenFigures{use: min(f.use, other.use), rejected: max(f.rejected, other.rejected), latest: max(f.latest, other.latest)}
	}
	r[v] = f
}

// measureTokens fails if a workflow fails.
func measureTokens(ctx context.Context, env *harness.Env) (tokenResults, error) {
	deployments, err := startDeployments(ctx, env)
	if err != nil {
		return nil, err
	}
	f, err := newFleets(ctx, env, nil, callerWorkflow)
	if err != nil {
		return nil, err
	}
	defer f.stopWorkers()

	var loads []*tokenLoad
	for _, d := range deployments {
		for _, v := range []variant{withBudget, budgetHalved, concurrencyOnly} {
			load := &tokenLoad{queue: d.name + ", " + string(v), variant: v, options: d.options}
			if err := load.startCallers(ctx, f); err != nil {
				return nil, fmt.Errorf("%s: start the workflows: %w", load.queue, err)
			}
			loads = append(loads, load)
		}
	}
	for _, load := range loads { // last, so that all loads begin together
		if err := load.startWorkers(ctx, f); err != nil {
			return nil, fmt.Errorf("%s: start the workers: %w", load.queue, err)
		}
	}
	if err := sleep(ctx, time.Duration(env.Size(300, 2))*time.Second); err != nil {
		return nil, err
	}

	results := tokenResults{}
	for _, load := range loads {
		results.add(load.variant, load.finish(env))
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	for _, load := range loads {
		for _, run := range load.runs {
			if err := run.Get(ctx, nil); err != nil {
				return nil, fmt.Errorf("%s: wait for a workflow: %w", load.queue, err)
			}
		}
	}
	return results, nil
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
		// Masters that have just started would grant nothing during the quarantine.
		{"three lock masters", worker.Options{Redis: redisstate.Options{URL: urls[1]}, LockURLs: urls[2:], LockQuarantine: -1}},
	}, nil
}

// tokenLoad is a provider with its task queue, workers and workflows.
type tokenLoad struct {
	queue    string
	variant  variant
	options  worker.Options
	provider *mockprovider.Provider
	runs     []client.WorkflowRun
	finished atomic.Bool
}

func (l *tokenLoad) startWorkers(ctx context.Context, f *fleets) error {
	limit := worker.Limit{Concurrency: tokenConcurrency, TokensPerMinute: tokensPerMinute}
	actualBudget := tokensPerMinute
	switch l.variant {
	case budgetHalved:
		actualBudget /= 2
	case concurrencyOnly:
		limit.TokensPerMinute = 0
	}
	l.provider = mockprovider.Start(actualBudget, timePerToken)
	f.env.OnClose(l.provider.Close)

	l.options.QueueLimits = map[string]worker.Limit{l.queue: limit}
	return f.startLimited(ctx, l.queue, l.options, l.call)
}

func (l *tokenLoad) startCallers(ctx context.Context, f *fleets) error {
	for caller := range uint64(f.env.Size(tokenCallers, 2)) {
		run, err := f.startWorkflow(ctx, callerWorkflow, l.queue, caller)
		if err != nil {
			return err
		}
		l.runs = append(l.runs, run)
	}
	return nil
}

// call is the activity. It reports whether the measurement continues. It spends after the call, without an
// estimate, which overshoots the most.
func (l *tokenLoad) call(ctx context.Context, caller, number uint64) (bool, error) {
	if l.finished.Load() {
		return false, nil
	}
	size := smallestCall + rand.New(rand.NewPCG(caller, number)).IntN(largestCall-smallestCall+1)
	used, err := l.provider.Client().Generate(ctx, mockprovider.Request{Tokens: size})
	if limited, ok := errors.AsType[*mockprovider.RateLimitError](err); ok {
		if l.variant != concurrencyOnly {
			err = activities.Backoff(ctx, limited.RetryAfter)
			if err != nil {
				return false, temporal.NewNonRetryableApplicationError("backoff", "", err)
			}
		}
		return false, temporal.NewApplicationErrorWithOptions(limited.Error(), "429", temporal.ApplicationErrorOptions{NextRetryDelay: limited.RetryAfter})
	}
	if err == nil && l.variant != concurrencyOnly {
		err = activities.Spend(ctx, used)
	}
	if err != nil { // only a 429 is retried, so that a canceled call fails its workflow
		return false, temporal.NewNonRetryableApplicationError("call", "", err)
	}
	return true, nil
}

// finish ends the measurement.
func (l *tokenLoad) finish(env *harness.Env) tokenFigures {
	l.finished.Store(true)
	calls := l.provider.Calls()
	during, latest := calls.DuringRetryAfter()
	figures := tokenFigures{use: l.provider.BudgetUse(), rejected: float64(calls.Rejected()) / float64(max(len(calls), 1)), latest: latest}
	env.Logf("%s: %.1f %% of the budget used, %d of %d calls rejected, %d during a Retry-After, the latest %v after the 429",
		l.queue, 100*figures.use, calls.Rejected(), len(calls), during, latest.Round(time.Millisecond))
	return figures
}

// callerWorkflow calls the provider again and again.
func callerWorkflow(ctx workflow.Context, queue string, caller uint64) error {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{TaskQueue: queue, StartToCloseTimeout: time.Minute})
	for number, more := 0, true; more; number++ {
		if err := workflow.ExecuteActivity(ctx, callActivity, caller, number).Get(ctx, &more); err != nil {
			return err
		}
	}
	return nil
}
