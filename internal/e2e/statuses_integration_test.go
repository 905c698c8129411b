//go:build integration

package e2e

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.temporal.io/api/enums/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// statuses lists the statuses of each task, with "!" after final ones. It fails if events of a
// task have different keys.
func statuses(t *testing.T, events []notifier.Event) map[string][]string {
	t.Helper()
	got := make(map[string][]string)
	key := make(map[string]string)
	for _, ev := range events {
		status := string(ev.Status)
		if ev.Final {
			status += "!"
		}
		got[ev.TaskID] = append(got[ev.TaskID], status)
		if ev.OfWorkflow() && ev.Status == notifier.StatusPending {
			// The client publishes PENDING after the server's reply, when a worker may run the
			// workflow already.
			slices.Sort(got[ev.TaskID])
		}
		if known, ok := key[ev.TaskID]; ok && known != ev.TaskKey() {
			t.Errorf("got the keys %q and %q for the task %q; want one", known, ev.TaskKey(), ev.TaskID)
		}
		key[ev.TaskID] = ev.TaskKey()
	}
	return got
}

// exceptions runs an activity for each status that pipeline does not reach. Each has a spare attempt, because a busy
// server can lose a task.
func exceptions(ctx workflow.Context) error {
	type limits struct {
		attempts                int32
		startToClose, heartbeat time.Duration
	}
	call := func(ctx workflow.Context, name string, l limits) workflow.Future {
		o := attempts(l.attempts)
		o.StartToCloseTimeout = l.startToClose
		o.HeartbeatTimeout = l.heartbeat
		o.WaitForCancellation = true
		return workflow.ExecuteActivity(workflow.WithActivityOptions(ctx, o), name)
	}
	canceling, cancel := workflow.WithCancel(ctx)
	needingRedis := interceptors.WithPolicy(ctx, needsRedis)
	all := []workflow.Future{
		call(ctx, "paused", limits{attempts: 3, startToClose: time.Minute}),
		call(ctx, "slow", limits{attempts: 2, startToClose: 2 * time.Second}),
		call(needingRedis, "hanging", limits{attempts: 2, startToClose: time.Second}),
		call(needingRedis, "silent", limits{attempts: 2, startToClose: time.Hour, heartbeat: time.Second}),
		call(canceling, "unwanted", limits{attempts: 2, startToClose: time.Minute, heartbeat: time.Minute}),
	}
	workflow.GetSignalChannel(ctx, "cancel it").Receive(ctx, nil)
	cancel()
	for _, one := range all {
		_ = one.Get(ctx, nil) // the test examines its status
	}
	return nil
}

// exceptionalCode is the code of the activities of exceptions.
type exceptionalCode struct{ unwantedRuns, cancelRequested, testEnds chan struct{} }

func (c exceptionalCode) register(r sdkworker.Registry) {
	r.RegisterWorkflow(exceptions)
	var runs atomic.Int32
	register(r, "paused", func(context.Context) error {
		if runs.Add(1) == 1 {
			return fmt.Errorf("read: %w", redisstate.ErrUnavailable)
		}
		return nil
	})
	register(r, "slow", func(ctx context.Context) error {
		<-ctx.Done()
		return ctx.Err()
	})
	hang := func(context.Context) error {
		<-c.testEnds
		return nil
	}
	register(r, "hanging", hang)
	register(r, "silent", hang)
	register(r, "unwanted", func(ctx context.Context) error {
		close(c.unwantedRuns)
		<-c.cancelRequested
		activity.RecordHeartbeat(ctx) // the reply reports the cancellation
		<-ctx.Done()
		return ctx.Err()
	})
}

func TestStatusesComeInOrder(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL(), func(o *worker.Options) { o.Pause.HoldFor = 100 * time.Millisecond })
	code := exceptionalCode{unwantedRuns: make(chan struct{}), cancelRequested: make(chan struct{}), testEnds: make(chan struct{})}
	s.startWorker(t, sdkworker.Options{}, code.register)
	t.Cleanup(func() { close(code.testEnds) }) // before the worker stops

	id := newID()
	collect := s.watch(ctx, t, id)
	run := s.startWith(ctx, t, client.StartWorkflowOptions{ID: id}, exceptions)
	select {
	case <-code.unwantedRuns:
	case <-ctx.Done():
		t.Fatal("the activity \"unwanted\" does not begin")
	}
	must(t, s.client.SignalWorkflow(ctx, id, "", "cancel it", nil))
	s.untilPending(ctx, t, run, "the cancellation is requested", inState(enums.PENDING_ACTIVITY_STATE_CANCEL_REQUESTED))
	close(code.cancelRequested)
	must(t, run.Get(ctx, nil))
	got := statuses(t, collect())
	for task, want := range map[string][]string{
		"":         {"PENDING", "RUNNING", "SUCCESS!"},
		"paused":   {"PENDING", "RUNNING", "PAUSED", "RUNNING", "SUCCESS", "SUCCESS!"},
		"unwanted": {"PENDING", "RUNNING", "CANCELED", "CANCELED!"},
	} {
		if !slices.Equal(got[task], want) {
			t.Errorf("%q: got %v; want %v", task, got[task], want)
		}
	}
	// The timeouts of the server and the worker come in either order.
	for _, task := range []string{"slow", "hanging", "silent"} {
		went := got[task]
		began := len(went) > 2 && went[0] == "PENDING" && went[1] == "RUNNING"
		if !began || !slices.Contains(went, "TIMED_OUT!") {
			t.Errorf("%q: got %v; want a final TIMED_OUT after RUNNING", task, went)
		}
	}
}

// family is a workflow that handles an update, receives a signal and has a child. Each of these
// runs an activity.
func family(ctx workflow.Context, childID string) error {
	ctx = workflow.WithActivityOptions(ctx, attempts(unlimited))
	err := workflow.SetUpdateHandler(ctx, "ask", func(ctx workflow.Context) error {
		ctx = workflow.WithActivityOptions(ctx, attempts(unlimited))
		return workflow.ExecuteActivity(interceptors.WithTask(ctx, "asked"), "act").Get(ctx, nil)
	})
	if err != nil {
		return err
	}
	workflow.GetSignalChannel(ctx, "say").Receive(ctx, nil)
	if err := workflow.ExecuteActivity(interceptors.WithTask(ctx, "said"), "act").Get(ctx, nil); err != nil {
		return err
	}
	ctx = workflow.WithChildOptions(ctx, workflow.ChildWorkflowOptions{WorkflowID: childID})
	return workflow.ExecuteChildWorkflow(ctx, callActivities, calls{Options: attempts(unlimited)}).Get(ctx, nil)
}

func TestTasksOfChildrenSignalsAndUpdatesHaveEvents(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(family)
		r.RegisterWorkflow(callActivities)
		register(r, "act", succeed)
	})
	id, childID := newID(), newID()
	parent := s.watch(ctx, t, id)
	child := s.watch(ctx, t, childID)
	run := s.startWith(ctx, t, client.StartWorkflowOptions{ID: id}, family, childID)
	update, err := s.client.UpdateWorkflow(ctx, client.UpdateWorkflowOptions{
		WorkflowID: id, UpdateName: "ask", WaitForStage: client.WorkflowUpdateStageCompleted,
	})
	must(t, err)
	must(t, update.Get(ctx, nil))
	must(t, s.client.SignalWorkflow(ctx, id, "", "say", nil))
	must(t, run.Get(ctx, nil))
	task := []string{"PENDING", "RUNNING", "SUCCESS", "SUCCESS!"}
	want := map[string][]string{"": {"PENDING", "RUNNING", "SUCCESS!"}, "asked": task, "said": task}
	if got := statuses(t, parent()); !reflect.DeepEqual(got, want) {
		t.Errorf("parent: got %v; want %v", got, want)
	}
	want = map[string][]string{"": {"RUNNING", "SUCCESS!"}, "act": task} // no PENDING, since no client started it
	if got := statuses(t, child()); !reflect.DeepEqual(got, want) {
		t.Errorf("child: got %v; want %v", got, want)
	}
}

func TestPendingActivitiesDoNotFillTheStackTrace(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Start(t).URL())
	s.serveWorkflows(t)
	patient := client.StartWorkflowOptions{ID: newID(), WorkflowTaskTimeout: time.Minute}
	run := s.startWith(ctx, t, patient, callActivities, calls{N: 1000, Options: attempts(1)})
	defer func() { must(t, s.client.TerminateWorkflow(ctx, run.GetID(), "", "")) }()
	s.untilEvents(ctx, t, run, 1, enums.EVENT_TYPE_WORKFLOW_TASK_COMPLETED) // the SDK gives a query only 10 s

	response, err := s.client.QueryWorkflow(ctx, run.GetID(), "", client.QueryTypeStackTrace)
	must(t, err)
	var trace string
	must(t, response.Get(&trace))
	if got := strings.Count(trace, "coroutine temporal-redis"); got != 1 {
		t.Errorf("got %d coroutines of the plugin in %d bytes; want 1", got, len(trace))
	}
	t.Logf("the stack trace has %d bytes", len(trace))
}
