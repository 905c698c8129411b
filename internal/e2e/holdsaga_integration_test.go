//go:build integration

package e2e

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"go.temporal.io/api/enums/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/bridge/hold"
	script "github.com/compozy/temporal-redis/internal/e2e/holdscript"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
)

// saga is the input of chargeAndRefund.
type saga struct {
	Hold          holding
	CancelsAll    bool          // the function's context, and not only the charge
	Delay         time.Duration // from the cancellation to the refund
	Refund        workflow.ActivityOptions
	RefundsBeside bool // in a hold of its own
}

// chargeAndRefund cancels its charge at the signal "resume", and then refunds. The next signal cancels the refund.
func chargeAndRefund(outside workflow.Context, s saga) error {
	cancelAtSignal := func(ctx workflow.Context, cancel func()) {
		workflow.GetSignalChannel(ctx, "resume").Receive(ctx, nil)
		cancel()
	}
	refund := func(ctx workflow.Context) error {
		ctx, cancel := workflow.NewDisconnectedContext(workflow.WithActivityOptions(ctx, s.Refund))
		workflow.Go(ctx, func(ctx workflow.Context) { cancelAtSignal(ctx, cancel) })
		_ = workflow.Sleep(ctx, s.Delay)
		return workflow.ExecuteActivity(ctx, "refund").Get(ctx, nil)
	}
	all, cancelAll := workflow.WithCancel(outside)
	return s.Hold.run(all, func(ctx workflow.Context) error {
		charge, cancel := workflow.WithCancel(workflow.WithStartToCloseTimeout(ctx, time.Hour))
		workflow.ExecuteActivity(charge, "charge")
		if s.CancelsAll {
			cancel = cancelAll
		}
		cancelAtSignal(ctx, cancel)
		if s.RefundsBeside {
			return holding{Name: s.Hold.Name + "/other"}.run(outside, refund)
		}
		return refund(ctx)
	})
}

// runningSaga has a charge that ignores its cancellation.
type runningSaga struct {
	client.WorkflowRun
	endCharge   func()
	hasRefunded atomic.Bool
	refund      activity.Info // once hasRefunded is true
}

// startSaga returns when the charge runs, and the signal to cancel it is sent.
func (s *setup) startSaga(ctx context.Context, t *testing.T, o sdkworker.Options, in saga) *runningSaga {
	t.Helper()
	charging, endCharge := context.WithCancel(ctx)
	run := &runningSaga{endCharge: endCharge}
	var hasCharged atomic.Bool
	s.startWorker(t, o, func(r sdkworker.Registry) {
		r.RegisterWorkflow(chargeAndRefund)
		register(r, "act", succeed)
		r.RegisterWorkflow(callActivities)
		register(r, "charge", func() error { hasCharged.Store(true); <-charging.Done(); return nil })
		register(r, "refund", func(ctx context.Context) error {
			run.refund = activity.GetInfo(ctx)
			run.hasRefunded.Store(true)
			return nil
		})
	})
	in.Hold.Name = s.queue
	if in.Refund.RetryPolicy == nil {
		in.Refund = attempts(1)
	}
	run.WorkflowRun = s.start(ctx, t, chargeAndRefund, in)
	testinfra.EventuallyContext(ctx, t, "the charge runs", hasCharged.Load)
	s.resume(ctx, t, run)
	return run
}

// Promise: hold-checked-at-start
func TestCompensationInAHoldWaitsForTheCanceledActivity(t *testing.T) {
	t.Parallel()
	limit := holding{Permits: 1}
	for name, test := range map[string]struct {
		saga      saga
		overtakes bool
	}{
		"under a lock":                        {},
		"under a limit that is canceled":      {saga: saga{Hold: limit, CancelsAll: true}},
		"not under a limit that is still on":  {saga: saga{Hold: limit}, overtakes: true},
		"not in another hold of the same run": {saga: saga{RefundsBeside: true}, overtakes: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			s := newSetup(t, redistest.Shared(t).URL())
			queries := countRequests[*workflowservice.DescribeWorkflowExecutionRequest](t, s)
			run := s.startSaga(ctx, t, sdkworker.Options{}, test.saga)
			testinfra.EventuallyContext(ctx, t, "the refund or the release waits", func() bool { return queries.Load() >= 3 })
			if got := run.hasRefunded.Load(); got != test.overtakes {
				t.Errorf("the refund has overtaken the charge: %t; want %t", got, test.overtakes)
			}
			run.endCharge()
			must(t, run.Get(ctx, nil))
			ofRefund := slices.DeleteFunc(s.events(ctx, t, run.GetID()), func(ev notifier.Event) bool { return ev.TaskID != "refund" })
			wantTaskEvents(t, ofRefund, "refund PENDING", "refund RUNNING", "refund SUCCESS", "refund SUCCESS")
		})
	}
}

func isRefund(a *pendingActivity) bool {
	return a.GetActivityType().GetName() == "refund" && isStarted(a)
}

func TestWaitingCompensationTakesNoSlotAndCanBeCanceled(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	run := s.startSaga(ctx, t, sdkworker.Options{MaxConcurrentActivityExecutionSize: 2}, saga{})
	s.untilPending(ctx, t, run, "the refund waits", isRefund)
	must(t, s.run(ctx, t, callActivities, calls{Options: attempts(withSpare)}))
	s.resume(ctx, t, run)
	s.untilEvents(ctx, t, run, 1, enums.EVENT_TYPE_ACTIVITY_TASK_CANCELED)
	run.endCharge()
	if err := run.Get(ctx, nil); err == nil || run.hasRefunded.Load() {
		t.Errorf("got %v, and the refund has run: %t; want it canceled before its code", err, run.hasRefunded.Load())
	}
}

// failBeside returns steps that fail at their signal, while a coroutine is inside a nested hold. That one then compensates.
func failBeside(nested ...script.Step) []script.Step {
	return []script.Step{group(script.Go, group(script.Compensate, group(script.Nested, nested...))), {Op: script.Signal}, failStep}
}

func (s *setup) activityTypes(ctx context.Context, t *testing.T, run client.WorkflowRun) (types []string) {
	t.Helper()
	for _, ev := range eventsOfType(s.history(ctx, t, run).GetEvents(), enums.EVENT_TYPE_ACTIVITY_TASK_SCHEDULED) {
		types = append(types, ev.GetActivityTaskScheduledEventAttributes().GetActivityType().GetName())
	}
	return types
}

func (s *setup) wantCompensationBetweenReleases(ctx context.Context, t *testing.T, run client.WorkflowRun) {
	t.Helper()
	if got := script.Outcome(run.Get(ctx, nil)); got != "Scripted" {
		t.Errorf("got %s; want the function's error", got)
	}
	want := []string{hold.ReleaseActivity, "Work", hold.ReleaseActivity}
	if got := s.activityTypes(ctx, t, run); !slices.Equal(got[len(got)-len(want):], want) {
		t.Errorf("got the activities %q; want %q at the end", got, want)
	}
}

func TestHoldThatFailsWaitsForNestedHolds(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	s.serveScripts(t, sdkworker.Options{}, &jobMonitor{t: t})
	run := s.start(ctx, t, script.Run, script.Script{Lock: s.queue, Steps: failBeside(timerStep(time.Hour))})
	s.untilEvents(ctx, t, run, 1, enums.EVENT_TYPE_TIMER_STARTED)
	must(t, s.client.SignalWorkflow(ctx, run.GetID(), "", script.SignalName, nil))
	s.wantCompensationBetweenReleases(ctx, t, run)
	if *record {
		writeGolden(t, "holds-awaiting-nested", s.history(ctx, t, run))
	}

	const withPlugin = true
	r := newReplayer(t, withPlugin)
	r.RegisterWorkflow(script.Run)
	must(t, r.ReplayWorkflowHistoryFromJSONFile(quiet, goldenFile("holds-awaiting-nested")))
}
