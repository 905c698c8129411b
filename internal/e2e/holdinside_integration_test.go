//go:build integration

package e2e

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"
	"uuid"

	"go.temporal.io/api/enums/v1"
	"go.temporal.io/api/history/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/interceptor"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/bridge/hold"
	script "github.com/compozy/temporal-redis/internal/e2e/holdscript"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
)

func TestAbandonedChildIsCanceledOnlyAsWithoutAHold(t *testing.T) {
	t.Parallel()
	abandoned := childStep(script.Job{Blocks: true, IsAbandoned: true})
	fails := []script.Step{group(script.Leave, abandoned), {Op: script.Fail}}
	cancelsRun := activityStep(script.Job{CancelsRun: true, Blocks: true})
	for name, test := range map[string]struct {
		steps         []script.Step
		cancellations int
	}{
		"an error spares it":          {steps: fails},
		"errors of two holds":         {steps: []script.Step{group(script.Nested, fails...)}},
		"the function cancels it":     {[]script.Step{group(script.RaceCancel, abandoned, timerStep(brief)), {Op: script.Fail}}, 1},
		"the workflow is canceled":    {[]script.Step{group(script.Leave, abandoned), cancelsRun}, 1},
		"canceled after it is spared": {[]script.Step{group(script.Ignore, group(script.Nested, fails...)), cancelsRun}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			s := newSetup(t, redistest.Shared(t).URL())
			s.serveScripts(t, sdkworker.Options{}, &jobMonitor{t: t})
			c := s.startComparison(ctx, t, s.queue, test.steps)
			s.wantAgreement(ctx, t, c)
			for _, run := range []client.WorkflowRun{c.control, c.held} {
				events := s.history(ctx, t, run).GetEvents()
				if got := len(eventsOfType(events, enums.EVENT_TYPE_REQUEST_CANCEL_EXTERNAL_WORKFLOW_EXECUTION_INITIATED)); got != test.cancellations {
					t.Errorf("got %d cancellations of the child; want %d", got, test.cancellations)
				}
				if fired := eventsOfType(events, enums.EVENT_TYPE_TIMER_FIRED); len(fired) > test.cancellations {
					t.Error("the release has waited for the child")
				}
			}
		})
	}
}

func TestErrorOfAnInnerHoldLeavesTheOuterActivitiesAlone(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	s.serveScripts(t, sdkworker.Options{}, &jobMonitor{t: t})
	run := s.start(ctx, t, script.Run, script.Script{Lock: s.queue, Steps: []script.Step{
		group(script.Leave, activityStep(script.Job{Blocks: true})),
		group(script.Ignore, group(script.Nested, holdRows["timer-wins"]...)),
		timerStep(time.Hour),
	}})
	s.untilEvents(ctx, t, run, 2, enums.EVENT_TYPE_TIMER_STARTED)
	if open := s.pending(ctx, t, run, func(*pendingActivity) bool { return true }); len(open) != 1 || !isStarted(open[0]) {
		t.Errorf("got the activities %v; want only the outer one, not canceled", open)
	}
}

// compensateInCoroutine has a coroutine that runs two activities when the function's error cancels it.
func compensateInCoroutine(ctx workflow.Context, name string) (compensated int, _ error) {
	err := interceptors.RunLocked(ctx, name, func(ctx workflow.Context) error {
		workflow.Go(ctx, func(ctx workflow.Context) {
			ctx.Done().Receive(ctx, nil)
			ctx, _ = workflow.NewDisconnectedContext(workflow.WithActivityOptions(ctx, attempts(withSpare)))
			for compensated < 2 && workflow.ExecuteActivity(ctx, "act").Get(ctx, nil) == nil {
				compensated++
			}
		})
		return workflow.ErrDeadlineExceeded
	})
	if !errors.Is(err, workflow.ErrDeadlineExceeded) {
		return 0, err
	}
	return compensated, nil
}

func TestReleaseWaitsForTheCompensationOfAnotherCoroutine(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	s.serveHolds(t, sdkworker.Options{}, succeed, compensateInCoroutine)
	var compensated int
	if err := s.start(ctx, t, compensateInCoroutine, s.queue).Get(ctx, &compensated); err != nil || compensated != 2 {
		t.Errorf("got %v after %d compensations; want 2 before the release", err, compensated)
	}
}

// drainAfterHold counts its signals over all its runs, as the manual says: it drains them after the hold.
func drainAfterHold(ctx workflow.Context, name string, count int) (int, error) {
	if err := holdSteps(ctx, holding{Name: name}); err != nil {
		return 0, err
	}
	for isLast := false; workflow.GetSignalChannel(ctx, "count").ReceiveAsync(&isLast); count++ {
		if isLast {
			return count, nil
		}
	}
	return 0, workflow.NewContinueAsNewError(ctx, drainAfterHold, name, count)
}

func TestSignalsThatAreDrainedAfterAHoldAreNotLost(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	s.serveHolds(t, sdkworker.Options{}, succeed, drainAfterHold)
	run := s.start(ctx, t, drainAfterHold, s.queue, 0)
	sent := 0
	for runs := map[string]bool{}; len(runs) < 4; sent++ {
		must(t, s.client.SignalWorkflow(ctx, run.GetID(), "", "count", false))
		described, err := s.describe(ctx, run.GetID(), "")
		must(t, err)
		runs[described.GetWorkflowExecutionInfo().GetExecution().GetRunId()] = true
		<-time.After(20 * time.Millisecond) // a run cannot close while signals keep arriving
	}
	must(t, s.client.SignalWorkflow(ctx, run.GetID(), "", "count", true))
	var got int
	if err := run.Get(ctx, &got); err != nil || got != sent {
		t.Errorf("got %d signals, %v; want %d", got, err, sent)
	}
}

// lockingWorkflows is a program's interceptor that runs each workflow under a lock.
type lockingWorkflows struct {
	interceptor.WorkerInterceptorBase
	name string
}

func (l *lockingWorkflows) InterceptWorkflow(_ workflow.Context, next interceptor.WorkflowInboundInterceptor) interceptor.WorkflowInboundInterceptor {
	in := &lockingInbound{name: l.name}
	in.Next = next
	return in
}

type lockingInbound struct {
	interceptor.WorkflowInboundInterceptorBase
	name string
}

func (i *lockingInbound) ExecuteWorkflow(ctx workflow.Context, in *interceptor.ExecuteWorkflowInput) (result any, err error) {
	err = interceptors.RunLocked(ctx, i.name, func(ctx workflow.Context) (err error) {
		result, err = i.Next.ExecuteWorkflow(ctx, in)
		return err
	})
	return result, err
}

func TestWorkflowInterceptorCanWrapAWorkflowInAHold(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	s.serveHolds(t, sdkworker.Options{Interceptors: []interceptor.WorkerInterceptor{&lockingWorkflows{name: s.queue}}}, succeed)
	holder := s.start(ctx, t, holdSteps, holding{Name: s.queue, Permits: 2, Pauses: true})
	s.untilEvents(ctx, t, holder, 3, enums.EVENT_TYPE_ACTIVITY_TASK_COMPLETED)
	waiter := s.start(ctx, t, holdSteps, holding{Name: s.queue, Permits: 2})
	if wait := s.untilWaitsFor(ctx, t, waiter); wait.WorkflowID != holder.GetID() {
		t.Errorf("got the wait %+v; want the first workflow as the holder", wait)
	}
	s.resume(ctx, t, holder)
	must(t, waiter.Get(ctx, nil))
	if events := s.events(ctx, t, holder.GetID()); events[len(events)-1].Status != notifier.StatusSuccess {
		t.Errorf("got the events %+v; want SUCCESS at the end", events)
	}
}

// importTwice runs two activities concurrently inside a limit of 1.
func importTwice(ctx workflow.Context, name string) error {
	return interceptors.RunLimited(ctx, name, 1, func(ctx workflow.Context) error {
		ctx = workflow.WithActivityOptions(ctx, attempts(1))
		first, second := workflow.ExecuteActivity(ctx, "import"), workflow.ExecuteActivity(ctx, "import")
		return errors.Join(first.Get(ctx, nil), second.Get(ctx, nil))
	})
}

func TestRunThatWasResetTakesAPermit(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	var isFixed atomic.Bool
	started, finish := make(chan struct{}, 2), make(chan struct{})
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(importTwice)
		r.RegisterWorkflow(holdSteps)
		register(r, "act", succeed)
		register(r, "import", func(context.Context) error {
			if !isFixed.Load() {
				return temporal.NewApplicationError("broken", "")
			}
			started <- struct{}{}
			<-finish
			return nil
		})
	})
	failed := s.start(ctx, t, importTwice, s.queue)
	if err := failed.Get(ctx, nil); err == nil {
		t.Fatal("the first run has succeeded")
	}
	isFixed.Store(true)
	holder := s.startHolder(ctx, t, holding{Name: s.queue, Permits: 1})

	again := s.resetToActivity(ctx, t, failed, 1)
	s.untilAll(ctx, t, again, 2, hasWaited(lingers))
	if len(started) > 0 {
		t.Error("an activity runs while another workflow has the permit")
	}

	s.resume(ctx, t, holder)
	must(t, holder.Get(ctx, nil))
	<-started
	<-started
	if held := s.heldAs(ctx, t, s.queue); len(held) != 1 || held[0].RunID != again.GetRunID() {
		t.Errorf("got the permits %+v; want one, of the new run", held)
	}
	close(finish)
	must(t, again.Get(ctx, nil))
	if held := s.heldAs(ctx, t, s.queue); len(held) > 0 {
		t.Errorf("got the permits %+v; want none", held)
	}
}

func lockInsideLimit(ctx workflow.Context, name string) error {
	return interceptors.RunLimited(ctx, name, 1, func(ctx workflow.Context) error {
		return holdSteps(ctx, holding{Name: name + "/inner"})
	})
}

// With the inner lock first, it would deadlock with a workflow that has the permit and then asks for that lock.
func TestRunThatWasResetTakesNestedHoldsInOrder(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(lockInsideLimit)
		r.RegisterWorkflow(holdSteps)
		register(r, "act", succeed)
	})
	first := s.start(ctx, t, lockInsideLimit, s.queue)
	must(t, first.Get(ctx, nil))
	holder := s.startHolder(ctx, t, holding{Name: s.queue, Permits: 1})

	again := s.resetToActivity(ctx, t, first, 1)
	s.untilAll(ctx, t, again, 1, hasWaited(lingers))
	if held := s.heldAs(ctx, t, s.queue+"/inner"); len(held) > 0 {
		t.Errorf("got the locks %+v; want none while the run has no permit", held)
	}
	s.resume(ctx, t, holder)
	must(t, again.Get(ctx, nil))
}

// resetToActivity resets a run to the workflow task that has scheduled its activity with this index.
func (s *setup) resetToActivity(ctx context.Context, t *testing.T, run client.WorkflowRun, index int) client.WorkflowRun {
	t.Helper()
	scheduled := eventsOfType(s.history(ctx, t, run).GetEvents(), enums.EVENT_TYPE_ACTIVITY_TASK_SCHEDULED)[index]
	response, err := s.client.ResetWorkflowExecution(ctx, &workflowservice.ResetWorkflowExecutionRequest{
		Namespace: "default", WorkflowExecution: executionOf(run), RequestId: uuid.New().String(),
		WorkflowTaskFinishEventId: scheduled.GetActivityTaskScheduledEventAttributes().GetWorkflowTaskCompletedEventId(),
	})
	must(t, err)
	return s.client.GetWorkflow(ctx, run.GetID(), response.GetRunId())
}

// Only the first hold of a run records the rules, and only a cancellation needs the third activity.
func TestHoldsThatSucceedAddOneMarkerToARun(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	s.serveScripts(t, sdkworker.Options{}, &jobMonitor{t: t})
	nested := group(script.Nested, group(script.RaceCancel, activityStep(script.Job{}), timerStep(time.Hour)))
	run := s.start(ctx, t, script.Run, script.Script{Lock: s.queue, Steps: []script.Step{nested, nested}})
	must(t, run.Get(ctx, nil))
	events := s.history(ctx, t, run).GetEvents()
	awaits := slices.ContainsFunc(events, func(ev *history.HistoryEvent) bool {
		return ev.GetActivityTaskScheduledEventAttributes().GetActivityType().GetName() == hold.AwaitActivity
	})
	if markers := len(eventsOfType(events, enums.EVENT_TYPE_MARKER_RECORDED)); markers != 1 || awaits {
		t.Errorf("got %d markers, and %s: %v; want one marker only", markers, hold.AwaitActivity, awaits)
	}
}
