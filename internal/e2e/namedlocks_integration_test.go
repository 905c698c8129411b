//go:build integration

package e2e

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/testsuite"
)

func pay(ctx workflow.Context, p payment) error {
	ctx = workflow.WithActivityOptions(ctx, attempts(1))
	ctx = interceptors.WithTask(ctx, "charge")
	if p.Limit > 0 {
		ctx = interceptors.WithLimit(ctx, "provider", p.Limit)
	}
	if p.Customer != "" {
		ctx = interceptors.WithLock(ctx, "customer/"+p.Customer)
	}
	return workflow.ExecuteActivity(ctx, "charge", p).Get(ctx, nil)
}

const oneWorker = 1

// servePayments starts workers with a plugin each on one task queue, and returns the setup of the first.
func servePayments(t *testing.T, redisURL string, workers int, charge func(context.Context, payment) error) *setup {
	t.Helper()
	all := make([]*setup, workers)
	for i := range all {
		all[i] = newSetup(t, redisURL)
		all[i].queue = all[0].queue
		all[i].startWorker(t, sdkworker.Options{DisableEagerActivities: true}, func(r sdkworker.Registry) {
			r.RegisterWorkflow(pay)
			register(r, "charge", charge)
		})
	}
	return all[0]
}

func (s *setup) payAll(ctx context.Context, t *testing.T, n int, of func(i int) payment) {
	t.Helper()
	var runs []client.WorkflowRun
	for i := range n {
		runs = append(runs, s.start(ctx, t, pay, of(i)))
	}
	for _, run := range runs {
		must(t, run.Get(ctx, nil))
	}
}

func TestWithLockSerializesOneNameAndRunsDifferentNamesConcurrently(t *testing.T) {
	t.Parallel()
	const workers, customers, payments = 2, 10, 50
	ctx := testContext(t)
	seen := newOverlaps(customers)
	s := servePayments(t, redistest.Start(t).URL(), workers, seen.charge)
	s.payAll(ctx, t, payments, func(i int) payment { return payment{Customer: fmt.Sprint(i % customers)} })
	for customer, running := range seen.byCustomer {
		if running.most != 1 {
			t.Errorf("%d payments of customer %s ran concurrently; want 1", running.most, customer)
		}
	}
}

func TestNamedLimitIsReachedAndNeverExceeded(t *testing.T) {
	t.Parallel()
	const workers, limit, payments = 3, 5, 40
	ctx := testContext(t)
	seen := newOverlaps(limit)
	s := servePayments(t, redistest.Start(t).URL(), workers, seen.charge)
	s.payAll(ctx, t, payments, func(int) payment { return payment{Limit: limit} })
	if seen.all.most != limit {
		t.Errorf("%d activities ran concurrently; want %d", seen.all.most, limit)
	}
}

// The second payment of a customer waits for the first. Its event names the holder. It holds no permit of
// the limit meanwhile, so the payment of another customer gets the last one.
func TestNamedLockIsAwaitedWithoutAPermit(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	entered := make(chan struct{}, 2)
	proceed := make(chan struct{})
	s := servePayments(t, redistest.Start(t).URL(), oneWorker, func(_ context.Context, p payment) error {
		if p.Customer == "acme" {
			entered <- struct{}{}
			<-proceed
		}
		return nil
	})
	first := s.start(ctx, t, pay, payment{Customer: "acme", Limit: 2})
	<-entered
	second := s.start(ctx, t, pay, payment{Customer: "acme", Limit: 2})
	hub, err := s.plugin.Subscriber(ctx)
	must(t, err)
	var wait *notifier.Wait
	testinfra.EventuallyContext(ctx, t, "the second payment waits", func() bool {
		const fromStart, noLimit = 0, 0
		events, _ := hub.Read(ctx, second.GetID(), fromStart, noLimit)
		for _, ev := range events {
			wait = cmp.Or(wait, ev.Wait)
		}
		return wait != nil
	})
	if wait.Lock != "customer/acme" || wait.Task != "charge" || wait.WorkflowID != first.GetID() || wait.Since.IsZero() {
		t.Errorf("got the wait %+v; want one for charge of %s", wait, first.GetID())
	}
	must(t, s.run(ctx, t, pay, payment{Customer: "other", Limit: 2}))
	close(proceed)
	must(t, errors.Join(first.Get(ctx, nil), second.Get(ctx, nil)))
}

// An invalid name adds nothing to history, and a replay gets the same error.
func TestNamedLockThatIsInvalidReplays(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := servePayments(t, redistest.Shared(t).URL(), oneWorker, func(context.Context, payment) error { return nil })
	run := s.start(ctx, t, pay, payment{Customer: strings.Repeat("x", interceptors.MaxNameBytes)})
	if err := run.Get(ctx, nil); err == nil || !strings.Contains(err.Error(), "use at most 256") {
		t.Errorf("got %v; want an error that names the bound", err)
	}
	replayer, err := sdkworker.NewWorkflowReplayerWithOptions(sdkworker.WorkflowReplayerOptions{Plugins: []sdkworker.Plugin{s.plugin}})
	must(t, err)
	replayer.RegisterWorkflow(pay)
	must(t, replayer.ReplayWorkflowHistory(quiet, s.history(ctx, t, run)))
}

// chainOf returns the types of the errors that a workflow's error wraps.
func chainOf(err error) (chain []string) {
	for err = errors.Unwrap(err); err != nil; err = errors.Unwrap(err) {
		chain = append(chain, fmt.Sprintf("%T", err))
	}
	return chain
}

func TestWaitTimesOutInATestEnvironmentAsOnARealWorker(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	s.serve(t, sdkworker.Options{}, succeed)
	s.hold(ctx, t, s.queue)
	call := calls{Lock: s.queue}
	call.Options.ScheduleToCloseTimeout = tight
	want := s.run(ctx, t, callActivities, call)

	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
	env.RegisterActivityWithOptions(succeed, activity.RegisterOptions{Name: "act"})
	env.RegisterDelayedCallback(env.HoldLock(call.Lock), time.Hour)
	env.ExecuteWorkflow(callActivities, call)
	if got := env.GetWorkflowError(); !slices.Equal(chainOf(got), chainOf(want)) {
		t.Errorf("got %v; want %v", got, want)
	}
}
