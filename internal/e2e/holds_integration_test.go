//go:build integration

package e2e

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"uuid"

	"go.temporal.io/api/enums/v1"
	"go.temporal.io/api/history/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/bridge/hold"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/worker"
)

func wantLeaseLost(t *testing.T, err error) {
	t.Helper()
	if app, ok := errors.AsType[*temporal.ApplicationError](err); !ok || app.Type() != interceptors.LeaseLost {
		t.Errorf("got %v; want LeaseLost", err)
	}
}

// eventsOfHoldSteps is the length of the history of holdSteps without a pause, if each workflow task counts as one
// event: 11 events, 8 for the hold, and 2 for the version of the run's rules.
const eventsOfHoldSteps = 11 + 8 + 2

// countEvents counts the events of a history. It counts a workflow task once, when it completes or fails, and leaves
// out the workflow tasks that have timed out on a busy machine.
func countEvents(h *history.History) (n int) {
	for _, ev := range h.GetEvents() {
		switch ev.GetEventType() {
		case enums.EVENT_TYPE_WORKFLOW_TASK_SCHEDULED, enums.EVENT_TYPE_WORKFLOW_TASK_STARTED, enums.EVENT_TYPE_WORKFLOW_TASK_TIMED_OUT:
		default:
			n++
		}
	}
	return n
}

// Promise: hold-adds-no-events
func TestHoldIsWaitedForWithoutEvents(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL(), waitingForLocks(brief), requeueingAfter(brief))
	s.serveHolds(t, sdkworker.Options{}, succeed)
	holder := s.startHolder(ctx, t, holding{Name: s.queue})
	if held := s.heldAs(ctx, t, s.queue); len(held) != 1 || held[0].Owner.WorkflowID != holder.GetID() || held[0].RunID != holder.GetRunID() {
		t.Errorf("got the locks %+v; want that of the workflow", held)
	}

	waiter := s.start(ctx, t, holdSteps, holding{Name: s.queue})
	if wait := s.untilWaitsFor(ctx, t, waiter); !strings.Contains(wait.Describe(time.Now()), "held by "+holder.GetID()+" for ") {
		t.Errorf("got the wait %+v; want the workflow as its holder", wait)
	}
	s.untilPending(ctx, t, waiter, "the waiter was requeued", pastAttempt(2))
	s.resume(ctx, t, holder)
	must(t, holder.Get(ctx, nil))
	must(t, waiter.Get(ctx, nil))
	if events := countEvents(s.history(ctx, t, waiter)); events != eventsOfHoldSteps {
		t.Errorf("got %d events; want %d", events, eventsOfHoldSteps)
	}
}

func TestHoldOutlastsACanceledActivity(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	writes, finish := make(chan struct{}), make(chan struct{})
	leaves := func(ctx workflow.Context, name string) error {
		return interceptors.RunLocked(ctx, name, func(ctx workflow.Context) error {
			workflow.ExecuteActivity(workflow.WithActivityOptions(ctx, attempts(withSpare)), "act")
			return workflow.Await(ctx, func() bool { return false })
		})
	}
	s.serveHolds(t, sdkworker.Options{}, func(context.Context) error {
		close(writes)
		<-finish
		return nil
	}, leaves)
	run := s.start(ctx, t, leaves, s.queue)
	<-writes
	s.withdraw(ctx, t, run, false)
	s.untilPending(ctx, t, run, "the release waits", func(a *pendingActivity) bool {
		return a.GetActivityType().GetName() == hold.AwaitActivity && hasWaited(lingers)(a)
	})
	if held := s.heldAs(ctx, t, s.queue); len(held) != 1 {
		t.Errorf("got the locks %+v while an activity still writes; want no release", held)
	}
	close(finish)
	if err := run.Get(ctx, nil); !temporal.IsCanceledError(err) {
		t.Errorf("got %v; want a cancellation", err)
	}
	if held := s.heldAs(ctx, t, s.queue); len(held) > 0 {
		t.Errorf("got the locks %+v; want none", held)
	}
}

// An activity that is canceled in the task that schedules it never starts, and must not delay the release.
func TestHoldIsReleasedAfterActivitiesThatNeverStarted(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	cancels := func(ctx workflow.Context, name string) error {
		return interceptors.RunLocked(ctx, name, func(ctx workflow.Context) error {
			ctx, cancel := workflow.WithCancel(workflow.WithTaskQueue(workflow.WithActivityOptions(ctx, attempts(1)), "no worker"))
			workflow.ExecuteActivity(ctx, "act")
			cancel()
			workflow.ExecuteActivity(ctx, "act")
			return nil
		})
	}
	s.serveHolds(t, sdkworker.Options{}, succeed, cancels)
	watch := testinfra.StartStopwatch(t)
	must(t, s.run(ctx, t, cancels, s.queue))
	if took := watch.Elapsed(); took > 30*time.Second {
		t.Errorf("the workflow took %v; want much less than the minute that canceled activities get", took)
	}
	if held := s.heldAs(ctx, t, s.queue); len(held) > 0 {
		t.Errorf("got the locks %+v; want none", held)
	}
}

func TestHoldWhoseGrantRacesWithACancellationIsReleased(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		permits    int
		isRepeated bool
	}{"a lock": {}, "a limit": {permits: 3}, "a repeated hold": {isRepeated: true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			s := newSetup(t, redistest.Shared(t).URL())
			h := holding{Name: s.queue, Permits: test.permits}
			granted, report := make(chan struct{}), make(chan struct{})
			defer close(report)
			var reports atomic.Int32
			s.beforeRequests(t, func(_ context.Context, request any) error {
				if is[*workflowservice.RespondActivityTaskCompletedRequest](request) && reports.Add(1) == 1 {
					close(granted)
					<-report
				}
				return nil
			})
			run := s.start(ctx, t, holdSteps, h)
			if test.isRepeated {
				s.lostHold(ctx, t, run, h, "1")()
			}
			s.serveHolds(t, sdkworker.Options{}, succeed)
			<-granted
			must(t, s.client.CancelWorkflow(ctx, run.GetID(), ""))
			if err := run.Get(ctx, nil); !temporal.IsCanceledError(err) {
				t.Errorf("got %v; want a cancellation", err)
			}
			if held := s.heldAs(ctx, t, h.Name); len(held) > 0 {
				t.Errorf("got the locks %+v; want none", held)
			}
		})
	}
}

func TestHoldOfACanceledWaiterIsNeverTaken(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	ended := make(chan error, 2) // of the two activities
	s.serveHolds(t, observedBy(&observer{begins: func([]any) {}, ends: func(err error) { ended <- err }}), succeed)
	lease := s.hold(ctx, t, s.queue)
	run := s.start(ctx, t, holdSteps, holding{Name: s.queue})
	s.untilWaitsFor(ctx, t, run)
	must(t, s.client.CancelWorkflow(ctx, run.GetID(), ""))
	if err := run.Get(ctx, nil); !temporal.IsCanceledError(err) {
		t.Errorf("got %v; want a cancellation", err)
	}
	must(t, <-ended)

	must(t, lease.Release(ctx)) // the attempt still waits: it learns of the cancellation by a heartbeat
	<-ended
	if held := s.heldAs(ctx, t, s.queue); len(held) > 0 {
		t.Errorf("got the locks %+v; want none", held)
	}
}

// The first report of each of the two activities is lost, as if its worker had died.
func TestHoldSurvivesLostReports(t *testing.T) {
	t.Parallel()
	for name, h := range map[string]holding{"a lock": {}, "a limit": {Permits: 1}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			s := newSetup(t, redistest.Shared(t).URL())
			h.Name = s.queue
			elsewhere := newPlainSetup(t).client
			var reports atomic.Int32
			s.beforeRequests(t, func(ctx context.Context, request any) error {
				report, isReport := request.(*workflowservice.RespondActivityTaskCompletedRequest)
				if !isReport || !slices.Contains([]int32{1, 5}, reports.Add(1)) {
					return nil
				}
				timeout := temporal.NewApplicationErrorWithOptions("timed out", "", temporal.ApplicationErrorOptions{NextRetryDelay: brief})
				if err := elsewhere.CompleteActivity(context.WithoutCancel(ctx), report.GetTaskToken(), nil, timeout); err != nil {
					return err
				}
				return status.Error(codes.NotFound, "lost") // the SDK retries an error without a gRPC status
			})
			s.serveHolds(t, sdkworker.Options{}, succeed)
			must(t, s.run(ctx, t, holdSteps, h))
			if held := s.heldAs(ctx, t, h.Name); len(held) > 0 || reports.Load() != 6 {
				t.Errorf("got the locks %+v after %d reports; want none after 6", held, reports.Load())
			}
		})
	}
}

func TestHoldIsLostByAResetOrAnOperator(t *testing.T) {
	t.Parallel()
	for name, takeAway := range map[string]func(context.Context, *testing.T, *setup, client.WorkflowRun){
		"a reset": func(ctx context.Context, t *testing.T, s *setup, run client.WorkflowRun) {
			_, err := s.client.ResetWorkflowExecution(ctx, &workflowservice.ResetWorkflowExecutionRequest{
				Namespace: "default", WorkflowExecution: executionOf(run), RequestId: uuid.New().String(),
				WorkflowTaskFinishEventId: int64(len(s.history(ctx, t, run).GetEvents())),
			})
			must(t, err)
		},
		"an operator": func(ctx context.Context, t *testing.T, s *setup, _ client.WorkflowRun) {
			locks, err := s.plugin.Locks(ctx)
			must(t, err)
			must(t, locks.ForceRelease(ctx, s.heldAs(ctx, t, s.queue)[0]))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			s := newSetup(t, redistest.Shared(t).URL())
			var runs atomic.Int32
			s.serveHolds(t, sdkworker.Options{}, func(context.Context) error { runs.Add(1); return nil })
			run := s.startHolder(ctx, t, holding{Name: s.queue})
			takeAway(ctx, t, s, run)
			s.resume(ctx, t, run)
			wantLeaseLost(t, s.client.GetWorkflow(ctx, run.GetID(), "").Get(ctx, nil))
			if runs.Load() != 1 {
				t.Errorf("the code ran %d times; want none after the loss", runs.Load())
			}
		})
	}
}

func TestHoldKeepsItsNameThroughADeploy(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	before := s.serveHolds(t, sdkworker.Options{}, succeed)
	run := s.startHolder(ctx, t, holding{Name: s.queue})
	before.Stop()
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
		r.RegisterWorkflowWithOptions(func(ctx workflow.Context, h holding) error {
			h.Name += "/renamed"
			return holdSteps(ctx, h)
		}, workflow.RegisterOptions{Name: "holdSteps"})
		register(r, "act", succeed)
	})
	s.resume(ctx, t, run)
	must(t, run.Get(ctx, nil))
	if held := s.heldAs(ctx, t, s.queue); len(held) > 0 {
		t.Errorf("got the locks %+v; want none", held)
	}
}

// holdWithSettings calls RunLocked with a context in which activities have all kinds of settings.
func holdWithSettings(ctx workflow.Context, name string) error {
	options := attempts(1)
	options.ScheduleToStartTimeout, options.HeartbeatTimeout, options.Priority = time.Minute, time.Minute, temporal.Priority{PriorityKey: 5}
	ctx = workflow.WithActivityOptions(ctx, options)
	ctx, err := workflow.CreateSession(ctx, &workflow.SessionOptions{CreationTimeout: time.Minute, ExecutionTimeout: time.Minute})
	if err != nil {
		return err
	}
	defer workflow.CompleteSession(ctx)
	ctx = interceptors.WithPolicy(interceptors.WithTask(interceptors.WithLock(ctx, name+"/own"), "own"), interceptors.Critical)
	return interceptors.RunLimited(ctx, name+"/outer", 1, func(ctx workflow.Context) error {
		return interceptors.RunLocked(ctx, name, func(ctx workflow.Context) error { return workflow.ExecuteActivity(ctx, "act").Get(ctx, nil) })
	})
}

func TestHoldActivitiesInheritNoSettings(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	s.serveHolds(t, sdkworker.Options{EnableSessionWorker: true}, func(ctx context.Context) error {
		if queue, leases := activity.GetInfo(ctx).TaskQueue, locking.AllFromContext(ctx); queue == s.queue || len(leases) != 3 {
			t.Errorf("the activity has %d leases on the task queue %s; want 3 in its session", len(leases), queue)
		}
		return nil
	}, holdWithSettings)
	run := s.start(ctx, t, holdWithSettings, s.queue)
	must(t, run.Get(ctx, nil))

	priorities := map[string]int32{hold.AcquireActivity: 0, hold.ReleaseActivity: 1} // 0 is that of the workflow
	ours := 0
	for _, event := range eventsOfType(s.history(ctx, t, run).GetEvents(), enums.EVENT_TYPE_ACTIVITY_TASK_SCHEDULED) {
		a := event.GetActivityTaskScheduledEventAttributes()
		priority, isOurs := priorities[a.GetActivityType().GetName()]
		if !isOurs {
			continue
		}
		ours++
		header := string(a.GetHeader().GetFields()["temporal-redis"].GetData())
		hasSettings := strings.Contains(header, `own"`) || strings.Contains(header, `"holds"`) || strings.Contains(header, `"lock":1}`)
		hasTimeouts := a.GetHeartbeatTimeout().AsDuration()+a.GetScheduleToStartTimeout().AsDuration() > 0
		retriesForever := a.GetRetryPolicy().GetMaximumAttempts() == 0 && a.GetRetryPolicy().GetBackoffCoefficient() == 1
		if a.GetTaskQueue().GetName() != s.queue || a.GetPriority().GetPriorityKey() != priority || hasSettings || hasTimeouts || !retriesForever {
			t.Errorf("got %v; want none of the context's settings", a)
		}
	}
	if ours != 4 {
		t.Errorf("got %d activities of holds; want 4", ours)
	}
}

// Promise: hold-survives-workers
func TestHoldSurvivesItsWorkersAndAnOutage(t *testing.T) {
	t.Parallel()
	const lockTTL = 2 * time.Second
	ctx := testContext(t)
	redis := redistest.Start(t, redistest.WithPersistence())
	shortLeases := func(o *worker.Options) { o.LockTTL = lockTTL }
	first := newSetup(t, redis.URL(), shortLeases)
	firstWorker := first.serveHolds(t, sdkworker.Options{}, succeed)
	holder := first.startHolder(ctx, t, holding{Name: "acme"})
	events := len(first.history(ctx, t, holder).GetEvents())
	firstWorker.Stop()
	must(t, first.plugin.Close(ctx))
	<-time.After(lockTTL + time.Second/2)

	s := newSetup(t, redis.URL(), shortLeases)
	s.queue = first.queue
	runs, isBack := make(chan struct{}), make(chan struct{})
	s.serveHolds(t, sdkworker.Options{}, func(ctx context.Context) error {
		if activity.GetInfo(ctx).WorkflowExecution.ID == holder.GetID() {
			close(runs)
			<-isBack
		}
		return ctx.Err()
	})
	waiter := s.start(ctx, t, holdSteps, holding{Name: "acme"})
	if wait := s.untilWaitsFor(ctx, t, waiter); wait.WorkflowID != holder.GetID() || len(s.history(ctx, t, holder).GetEvents()) != events {
		t.Errorf("got the wait %+v; want the first workflow as the holder, with no more events", wait)
	}
	s.resume(ctx, t, holder)
	<-runs
	redis.Kill()
	<-time.After(lockTTL + time.Second/2)
	redis.MustRestart(t)
	close(isBack)
	must(t, holder.Get(ctx, nil))
	must(t, waiter.Get(ctx, nil))
}
