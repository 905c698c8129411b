//go:build integration

package e2e

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	commandpb "go.temporal.io/api/command/v1"
	"go.temporal.io/api/enums/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/bridge/hold"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
)

// continuing is the input of continueInHold.
type continuing struct {
	Hold     holding
	IsNested bool // inside a second hold
	Ignores  bool // the workflow does not return the continue-as-new, and takes the hold again
}

// continueInHold waits inside a hold for signals "resume", and passes their number to a new run. A signal "start" starts the
// activity "act", and a signal "cancel" cancels it.
func continueInHold(ctx workflow.Context, c continuing) (int, error) {
	fn := func(ctx workflow.Context) error {
		activityCtx, cancel := workflow.WithCancel(workflow.WithActivityOptions(ctx, attempts(withSpare)))
		count := 0
		selector := workflow.NewSelector(ctx)
		onSignal := func(name string, do func()) {
			selector.AddReceive(workflow.GetSignalChannel(ctx, name), func(signals workflow.ReceiveChannel, _ bool) {
				signals.Receive(ctx, nil)
				do()
			})
		}
		onSignal("start", func() { workflow.ExecuteActivity(activityCtx, "act") })
		onSignal("cancel", cancel)
		onSignal("resume", func() { count++ })
		for count == 0 || selector.HasPending() {
			selector.Select(ctx)
		}
		return workflow.NewContinueAsNewError(ctx, afterContinuing, count)
	}
	if inner := fn; c.IsNested {
		fn = func(ctx workflow.Context) error { return interceptors.RunLimited(ctx, c.Hold.Name, 2, inner) }
	}
	err := c.Hold.run(ctx, fn)
	if c.Ignores {
		return 0, holdSteps(ctx, c.Hold)
	}
	return 0, err
}

func afterContinuing(_ workflow.Context, count int) (int, error) { return count, nil }

// startContinuing starts a worker and continueInHold, and returns when the workflow has its hold.
func (s *setup) startContinuing(
	ctx context.Context, t *testing.T, o sdkworker.Options, c continuing, act func(context.Context) error,
) (client.WorkflowRun, sdkworker.Worker) {
	t.Helper()
	c.Hold.Name = s.queue
	w := s.serveHolds(t, o, act, continueInHold, afterContinuing)
	run := s.start(ctx, t, continueInHold, c)
	s.untilEvents(ctx, t, run, 1, enums.EVENT_TYPE_ACTIVITY_TASK_COMPLETED)
	return run, w
}

// beforeHoldEnds calls do once, before the worker reports the first workflow task that continues as new or releases a hold.
func (s *setup) beforeHoldEnds(t *testing.T, do func()) {
	t.Helper()
	once := sync.OnceFunc(do)
	endsHold := func(c *commandpb.Command) bool {
		return c.GetContinueAsNewWorkflowExecutionCommandAttributes() != nil ||
			c.GetScheduleActivityTaskCommandAttributes().GetActivityType().GetName() == hold.ReleaseActivity
	}
	s.beforeRequests(t, func(_ context.Context, request any) error {
		if report, ok := request.(*workflowservice.RespondWorkflowTaskCompletedRequest); ok && slices.ContainsFunc(report.GetCommands(), endsHold) {
			once()
		}
		return nil
	})
}

func (s *setup) untilReleased(ctx context.Context, t *testing.T) {
	t.Helper()
	testinfra.EventuallyContext(ctx, t, "the hold is released", func() bool { return len(s.heldAs(ctx, t, s.queue)) == 0 })
}

// signalDuringEnd runs continueInHold, and sends it a signal after its function has returned.
func signalDuringEnd(t *testing.T, signal string, act func(context.Context) error) (*setup, client.WorkflowRun, sdkworker.Worker) {
	t.Helper()
	ctx, s := testContext(t), newSetup(t, redistest.Shared(t).URL())
	id := make(chan string, 1)
	s.beforeHoldEnds(t, func() {
		if err := s.client.SignalWorkflow(ctx, <-id, "", signal, nil); err != nil {
			t.Error(err)
		}
	})
	run, w := s.startContinuing(ctx, t, sdkworker.Options{}, continuing{}, act)
	id <- run.GetID()
	s.resume(ctx, t, run)
	return s, run, w
}

func TestContinueAsNewInsideAHoldLosesNoSignal(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s, run, _ := signalDuringEnd(t, "resume", succeed)
	var count int
	if err := run.Get(ctx, &count); err != nil || count != 2 {
		t.Errorf("got %d signals, %v; want 2", count, err)
	}
	s.untilReleased(ctx, t)
}

// No waiter could free the holds of these runs.
func TestWorkerReleasesTheHoldsOfARunThatContinuesAsNew(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		continuing
		onlyOnWorker bool
	}{
		"a lock":                    {},
		"a permit":                  {continuing: continuing{Hold: holding{Permits: 1}}},
		"nested holds":              {continuing: continuing{IsNested: true}},
		"the run stays open":        {continuing: continuing{Ignores: true}},
		"plugin on the worker only": {onlyOnWorker: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			var o sdkworker.Options
			s := newSetupOn(t, !test.onlyOnWorker, client.Options{}, &o)
			run, _ := s.startContinuing(ctx, t, o, test.continuing, succeed)
			first := s.client.GetWorkflow(ctx, run.GetID(), run.GetRunID())
			s.resume(ctx, t, run)
			must(t, run.Get(ctx, nil))
			s.untilReleased(ctx, t)

			for _, withPlugin := range []bool{true, false} {
				r := newReplayer(t, withPlugin)
				r.RegisterWorkflow(continueInHold)
				must(t, r.ReplayWorkflowHistory(quiet, s.history(ctx, t, first)))
			}
		})
	}
}

func TestContinueAsNewDoesNotHideALostLock(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	run, _ := s.startContinuing(ctx, t, sdkworker.Options{}, continuing{}, succeed)
	locks, err := s.plugin.Locks(ctx)
	must(t, err)
	must(t, locks.ForceRelease(ctx, s.heldAs(ctx, t, s.queue)[0]))
	s.resume(ctx, t, run)
	wantLeaseLost(t, run.Get(ctx, nil))
}

func TestContinueAsNewInsideAHoldDoesNotWaitForRedis(t *testing.T) {
	t.Parallel()
	ctx, s := testContext(t), newCuttable(t)
	run, _ := s.startContinuing(ctx, t, sdkworker.Options{}, continuing{}, succeed)
	s.proxy.BlackHole(faultproxy.Both)
	s.resume(ctx, t, run)
	must(t, run.Get(ctx, nil))
	s.proxy.Heal()
	s.untilReleased(ctx, t)
}

func TestContinueAsNewAfterACancellationReleasesOnlyIfTheActivityHasClosed(t *testing.T) {
	t.Parallel()
	for name, hasClosed := range map[string]bool{"closed": true, "open": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, s := testContext(t), newSetup(t, redistest.Shared(t).URL())
			started, finish := make(chan struct{}), make(chan struct{})
			endActivity := sync.OnceFunc(func() { close(finish) })
			run, w := s.startContinuing(ctx, t, sdkworker.Options{}, continuing{}, func(context.Context) error {
				close(started)
				<-finish
				return nil
			})
			must(t, s.client.SignalWorkflow(ctx, run.GetID(), "", "start", nil))
			<-started
			must(t, s.client.SignalWorkflow(ctx, run.GetID(), "", "cancel", nil))
			s.untilEvents(ctx, t, run, 1, enums.EVENT_TYPE_ACTIVITY_TASK_CANCEL_REQUESTED)
			if hasClosed {
				endActivity()
				s.untilEvents(ctx, t, run, 2, enums.EVENT_TYPE_ACTIVITY_TASK_COMPLETED)
			}
			s.resume(ctx, t, run)
			err := run.Get(ctx, nil)
			endActivity()
			w.Stop() // waits for the worker's releases
			if held := s.heldAs(ctx, t, s.queue); err != nil || (len(held) == 0) != hasClosed {
				t.Errorf("got %v and the locks %+v; want a new run, and a release: %t", err, held, hasClosed)
			}
		})
	}
}

// The first try of the workflow task asks for a release. Temporal rejects that try, and the second one starts an activity.
func TestRejectedContinueAsNewReleasesNothing(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	started, finish := make(chan struct{}), make(chan struct{})
	s, run, w := signalDuringEnd(t, "start", func(context.Context) error {
		close(started)
		<-finish
		return nil
	})
	<-started
	s.withdraw(ctx, t, run, true)
	close(finish)
	w.Stop()
	if held := s.heldAs(ctx, t, s.queue); len(held) != 1 {
		t.Errorf("got the locks %+v; want no release", held)
	}
}

// continueAfterActivity continues as new inside a hold, and leaves the activity "act" open.
func continueAfterActivity(ctx workflow.Context, name string) (int, error) {
	return 0, interceptors.RunLocked(ctx, name, func(ctx workflow.Context) error {
		workflow.GetSignalChannel(ctx, "unused")
		workflow.ExecuteActivity(workflow.WithActivityOptions(ctx, attempts(withSpare)), "act")
		return workflow.NewContinueAsNewError(ctx, afterContinuing, 0)
	})
}

func TestContinueAsNewDropsNoActivityOfTheHold(t *testing.T) {
	t.Parallel()
	ctx, s := testContext(t), newSetup(t, redistest.Shared(t).URL())
	var runs counts
	s.serveHolds(t, sdkworker.Options{}, func(context.Context) error { runs.add("act"); return nil }, continueAfterActivity, afterContinuing)
	if err := s.run(ctx, t, continueAfterActivity, s.queue); err != nil || runs.of("act") == 0 {
		t.Errorf("got %v after %d runs of the activity; want it to run", err, runs.of("act"))
	}
	s.untilReleased(ctx, t)
}

// continueAfterCanceling cancels the activity "act" after a moment, and continues as new inside the hold.
func continueAfterCanceling(ctx workflow.Context, name string) (int, error) {
	return 0, interceptors.RunLocked(ctx, name, func(ctx workflow.Context) error {
		activityCtx, cancel := workflow.WithCancel(workflow.WithActivityOptions(ctx, attempts(withSpare)))
		workflow.ExecuteActivity(activityCtx, "act")
		err := workflow.Sleep(ctx, time.Millisecond)
		cancel()
		return cmp.Or(err, workflow.NewContinueAsNewError(ctx, afterContinuing, 0))
	})
}

func TestContinueAsNewWaitsForCanceledActivitiesIfTheRunReceivesNoMessages(t *testing.T) {
	t.Parallel()
	ctx, s := testContext(t), newSetup(t, redistest.Shared(t).URL())
	finish := make(chan struct{})
	s.serveHolds(t, sdkworker.Options{}, func(context.Context) error { <-finish; return nil }, continueAfterCanceling, afterContinuing)
	run := s.start(ctx, t, continueAfterCanceling, s.queue)
	testinfra.EventuallyContext(ctx, t, "the hold waits", func() bool {
		return slices.ContainsFunc(s.history(ctx, t, run).GetEvents(), schedules(hold.AwaitActivity))
	})
	close(finish)
	must(t, run.Get(ctx, nil))
	s.untilReleased(ctx, t)
}
