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

	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/internal/testinfra/mockprovider"
	"github.com/compozy/temporal-redis/worker"
)

const (
	providerConcurrency = 20
	providerCallers     = 24 // workflows that each make one call at a time; enough to keep all permits in use
)

// variant names a strategy for staying within a provider's rate limits.
type variant string

// providerLoad is a provider with its task queue, workers and workflows.
type providerLoad struct {
	queue   string
	variant variant
	options worker.Options
	limit   worker.Limit
	account mockprovider.Account
	// call makes one call. A *mockprovider.RateLimitError is retried by Temporal, and any other error fails the row.
	call func(context.Context, mockprovider.Client, *rand.Rand) error

	provider *mockprovider.Provider
	runs     []client.WorkflowRun
	finished atomic.Bool
}

// loadResults has the worst figures of each variant.
type loadResults map[variant]loadFigures

type loadFigures struct {
	use, rejected float64
	latest        time.Duration // the longest time from a 429 to a call that arrived before its Retry-After had passed
}

func (r loadResults) add(v variant, f loadFigures) {
	if other, found := r[v]; found {
		f = loadFigures{use: min(f.use, other.use), rejected: max(f.rejected, other.rejected), latest: max(f.latest, other.latest)}
	}
	r[v] = f
}

// measureLoads runs all loads at the same time, for five minutes. It fails if a workflow fails.
func measureLoads(ctx context.Context, env *harness.Env, loads []*providerLoad) (loadResults, error) {
	f, err := newFleets(ctx, env, nil, callerWorkflow)
	if err != nil {
		return nil, err
	}
	defer f.stopWorkers()
	for _, load := range loads {
		if err := load.startCallers(ctx, f); err != nil {
			return nil, fmt.Errorf("%s: start the workflows: %w", load.queue, err)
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

	results := loadResults{}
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

func (l *providerLoad) startWorkers(ctx context.Context, f *fleets) error {
	l.provider = mockprovider.Serve(l.account)
	f.env.OnClose(l.provider.Close)
	l.options.QueueLimits = map[string]worker.Limit{l.queue: l.limit}
	return f.startLimited(ctx, l.queue, l.options, l.activity)
}

func (l *providerLoad) startCallers(ctx context.Context, f *fleets) error {
	for caller := range uint64(f.env.Size(providerCallers, 2)) {
		run, err := f.startWorkflow(ctx, callerWorkflow, l.queue, caller)
		if err != nil {
			return err
		}
		l.runs = append(l.runs, run)
	}
	return nil
}

// activity makes one call to the provider. It returns false without a call once the measurement is over, which ends the
// workflow's loop.
func (l *providerLoad) activity(ctx context.Context, caller, number uint64) (bool, error) {
	if l.finished.Load() {
		return false, nil
	}
	err := l.call(ctx, l.provider.Client(), rand.New(rand.NewPCG(caller, number)))
	if limited, ok := errors.AsType[*mockprovider.RateLimitError](err); ok {
		return false, temporal.NewApplicationErrorWithOptions(limited.Error(), "429", temporal.ApplicationErrorOptions{NextRetryDelay: limited.RetryAfter})
	}
	if err != nil { // only a 429 is retried, so that a canceled call fails its workflow
		return false, temporal.NewNonRetryableApplicationError("call", "", err)
	}
	return true, nil
}

// finish makes the workflows stop calling the provider, and logs and returns the measured figures.
func (l *providerLoad) finish(env *harness.Env) loadFigures {
	l.finished.Store(true)
	calls := l.provider.Calls()
	during, latest := calls.DuringRetryAfter()
	figures := loadFigures{use: l.provider.BudgetUse(), rejected: float64(calls.Rejected()) / float64(max(len(calls), 1)), latest: latest}
	env.Logf("%s: %.1f %% of the budget used, %d of %d calls rejected, %d during a Retry-After, the latest %v after the 429",
		l.queue, 100*figures.use, calls.Rejected(), len(calls), during, latest.Round(time.Millisecond))
	return figures
}

// callerWorkflow calls the provider again and again.
func callerWorkflow(ctx workflow.Context, queue string, caller uint64) error {
	// The timeout is long enough for the variant that waits and retries inside the activity, as a provider's SDK does.
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{TaskQueue: queue, StartToCloseTimeout: 3 * time.Minute})
	for number, more := 0, true; more; number++ {
		if err := workflow.ExecuteActivity(ctx, callActivity, caller, number).Get(ctx, &more); err != nil {
			return err
		}
	}
	return nil
}
