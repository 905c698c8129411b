//go:build integration

package e2e

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.temporal.io/api/enums/v1"
	workflowpb "go.temporal.io/api/workflow/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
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
	got, key := make(map[string][]string), make(map[string]string)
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
			t.Errorf("got the keys %[2]q and %[3]q for the task %[1]q; want one", ev.TaskID, known, ev.TaskKey())
		}
		key[ev.TaskID] = ev.TaskKey()
	}
	return got
}

// exceptions runs an activity for each status that pipeline does not reach.
func exceptions(ctx workflow.Context) error {
	call := func(ctx workflow.Context, name string, tries int32, startToClose, heartbeat time.Duration) workflow.Future {
		o := attempts(tries)
		o.StartToCloseTimeout, o.HeartbeatTimeout, o.WaitForCancellation = startToClose, heartbeat, true
		return workflow.ExecuteActivity(workflow.WithActivityOptions(ctx, o), name)
	}
	canceling, cancel := workflow.WithCancel(ctx)
	// It lengthens the server's time-outs.
	pausing := interceptors.WithPolicy(ctx, interceptors.Policy{Pause: interceptors.On})
	all := []workflow.Future{
		call(ctx, "paused", 2, time.Minute, 0),
		call(ctx, "slow", 1, 2*time.Second, 0),
		call(pausing, "hanging", 1, time.Second, 0),
		call(pausing, "silent", 1, time.Hour, time.Second),
		call(canceling, "unwanted", 1, time.Minute, time.Minute),
	}
	workflow.GetSignalChannel(ctx, "cancel it").Receive(ctx, nil)
	cancel()
	for _, one := range all {
		_ = one.Get(ctx, nil) // the test examines its status
	}
	return nil
}

func TestStatusesComeInOrder(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL(), func(o *worker.Options) { o.Pause.HoldFor = 100 * time.Millisecond })
	unwanted, requested, end := make(chan struct{}), make(chan struct{}), make(chan struct{})
	hang := func(context.Context) error {
		<-end
		return nil
	}
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(exceptions)
		for name, code := range map[string]func(context.Context) error{
			"paused": func(ctx context.Context) error {
				if activity.GetInfo(ctx).Attempt == 1 {
					return fmt.Errorf("read: %w", redisstate.ErrUnavailable)
				}
				return nil
			},
			"slow":    func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
			"hanging": hang, "silent": hang,
			"unwanted": func(ctx context.Context) error {
				close(unwanted)
				<-requested
				activity.RecordHeartbeat(ctx) // the reply reports the cancellation
				<-ctx.Done()
				return ctx.Err()
			},
		} {
			r.RegisterActivityWithOptions(code, activity.RegisterOptions{Name: name})
		}
	})
	t.Cleanup(func() { close(end) }) // before the worker stops
	id := newID()
	collect := s.watch(ctx, t, id)
	run := s.startWith(ctx, t, client.StartWorkflowOptions{ID: id}, exceptions)
	select {
	case <-unwanted:
	case <-ctx.Done():
		t.Fatal("the activity \"unwanted\" does not begin")
	}
	must(t, s.client.SignalWorkflow(ctx, id, "", "cancel it", nil))
	s.untilPending(ctx, t, run, "the cancellation is requested", func(a *workflowpb.PendingActivityInfo) bool {
		return a.GetState() == enums.PENDING_ACTIVITY_STATE_CANCEL_REQUESTED
	})
	close(requested)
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
	// The time-outs of the server and the worker come in either order.
	for _, task := range []string{"slow", "hanging", "silent"} {
		if went := got[task]; len(went) < 3 || !slices.Equal(went[:2], []string{"PENDING", "RUNNING"}) || !slices.Contains(went, "TIMED_OUT!") {
			t.Errorf("%q: got %v; want a final TIMED_OUT after RUNNING", task, went)
		}
	}
}

// family is a workflow that handles an update, receives a signal and has a child. Each of these
// runs an activity.
func family(ctx workflow.Context, childID string) error {
	ctx = workflow.WithActivityOptions(ctx, attempts(0))
	if err := workflow.SetUpdateHandler(ctx, "ask", func(ctx workflow.Context) error {
		ctx = workflow.WithActivityOptions(ctx, attempts(0))
		return workflow.ExecuteActivity(interceptors.WithTask(ctx, "asked"), "act").Get(ctx, nil)
	}); err != nil {
		return err
	}
	workflow.GetSignalChannel(ctx, "say").Receive(ctx, nil)
	if err := workflow.ExecuteActivity(interceptors.WithTask(ctx, "said"), "act").Get(ctx, nil); err != nil {
		return err
	}
	ctx = workflow.WithChildOptions(ctx, workflow.ChildWorkflowOptions{WorkflowID: childID})
	return workflow.ExecuteChildWorkflow(ctx, callActivities, calls{Options: attempts(0)}).Get(ctx, nil)
}

func TestTasksOfChildrenSignalsAndUpdatesHaveEvents(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL(), nil)
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(family)
		r.RegisterWorkflow(callActivities)
		r.RegisterActivityWithOptions(func(context.Context) error { return nil }, activity.RegisterOptions{Name: "act"})
	})
	id, childID := newID(), newID()
	parent, child := s.watch(ctx, t, id), s.watch(ctx, t, childID)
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

// eventsOf runs a function as a workflow to its end, and returns its events.
func eventsOf(t *testing.T, function any, o client.StartWorkflowOptions, w sdkworker.Options) []notifier.Event {
	t.Helper()
	ctx, s := testContext(t), newSetup(t, redistest.Shared(t).URL(), nil)
	s.startWorker(t, w, func(r sdkworker.Registry) {
		r.RegisterWorkflowWithOptions(function, workflow.RegisterOptions{Name: "ends"})
	})
	o.ID = newID()
	collect := s.watch(ctx, t, o.ID)
	s.startWith(ctx, t, o, "ends")
	return collect()
}

// refusal is an error type that a user defines.
type refusal struct{}

func (*refusal) Error() string { return "not today" }

// The last status of a run is that of Temporal's history, even if the workflow's code returned
// something else.
//
// Promise: The final event of a run says what Temporal's history says
func TestTheLastStatusIsThatOfTheHistory(t *testing.T) {
	t.Parallel()
	failOnPanic := sdkworker.Options{WorkflowPanicPolicy: sdkworker.FailWorkflow}
	plain := newPlainSetup(t)
	var signaled atomic.Bool
	for name, test := range map[string]struct {
		workflow any
		start    client.StartWorkflowOptions
		worker   sdkworker.Options
		want     notifier.Status
		reason   string // part of the event's reason
	}{
		"a success": {workflow: func(workflow.Context) (string, error) { return "done", nil }, want: notifier.StatusSuccess},
		"a result that cannot be encoded": {
			workflow: func(workflow.Context) (any, error) { return make(chan int), nil },
			want:     notifier.StatusFailed, reason: "chan int",
		},
		"a result over the size limit": {
			workflow: func(workflow.Context) (string, error) { return strings.Repeat("x", 3<<20), nil },
			want:     notifier.StatusFailed, reason: "size limit",
		},
		"an error type that the retry policy leaves out": {
			workflow: func(workflow.Context) error { return &refusal{} },
			start:    client.StartWorkflowOptions{RetryPolicy: &temporal.RetryPolicy{NonRetryableErrorTypes: []string{"refusal"}}},
			want:     notifier.StatusFailed, reason: "not today",
		},
		"a retry that would pass the execution time-out": {
			workflow: func(workflow.Context) error { return errors.New("not today") },
			start: client.StartWorkflowOptions{
				WorkflowExecutionTimeout: time.Minute, RetryPolicy: &temporal.RetryPolicy{InitialInterval: time.Hour},
			},
			want: notifier.StatusFailed, reason: "not today",
		},
		"a panic that fails the workflow": {
			workflow: func(workflow.Context) error { panic("not today") },
			worker:   failOnPanic, want: notifier.StatusFailed, reason: "panic",
		},
		"a panic beside the workflow's main function": {
			workflow: func(ctx workflow.Context) error {
				workflow.Go(ctx, func(workflow.Context) { panic("not today") })
				return workflow.Sleep(ctx, time.Hour)
			},
			worker: failOnPanic, want: notifier.StatusFailed, reason: "panic",
		},
		// The server rejects a completion if a signal has arrived meanwhile, and the code runs
		// again.
		"a failure after a signal that came while the code returned its success": {
			workflow: func(ctx workflow.Context) error {
				if workflow.GetSignalChannel(ctx, "object").ReceiveAsync(nil) {
					return errors.New("somebody objects")
				}
				if !signaled.Swap(true) {
					return plain.client.SignalWorkflow(context.Background(), workflow.GetInfo(ctx).WorkflowExecution.ID, "", "object", nil)
				}
				return nil
			},
			want: notifier.StatusFailed, reason: "somebody objects",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			events := eventsOf(t, test.workflow, test.start, test.worker)
			if last := events[len(events)-1]; last.Status != test.want || !strings.Contains(last.Reason, test.reason) {
				t.Errorf("got %s, %q; want %s, %q", last.Status, last.Reason, test.want, test.reason)
			}
		})
	}
}

// If a new run follows a retry or continue-as-new, subscribers get its PENDING at once. They
// get an end of the first run only if it failed.
func TestSubscribersGetTheNextRun(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		first func(ctx workflow.Context) error
		ends  notifier.Status // of the first run
	}{
		"retried":          {func(workflow.Context) error { return errors.New("try again") }, notifier.StatusFailed},
		"continued as new": {func(ctx workflow.Context) error { return workflow.NewContinueAsNewError(ctx, "ends") }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			events := eventsOf(t, func(ctx workflow.Context) error {
				if info := workflow.GetInfo(ctx); info.Attempt > 1 || info.ContinuedExecutionRunID != "" {
					return nil
				}
				return test.first(ctx)
			}, client.StartWorkflowOptions{RetryPolicy: &temporal.RetryPolicy{InitialInterval: 100 * time.Millisecond}}, sdkworker.Options{})
			first, last := events[0].RunID, events[len(events)-1]
			if last.Status != notifier.StatusSuccess || last.RunID == first {
				t.Errorf("got %+v as the last event; want SUCCESS of the next run", last)
			}
			var ended notifier.Status
			pending := false
			for _, ev := range events {
				pending = pending || ev.RunID == last.RunID && ev.Status == notifier.StatusPending
				if ev.RunID == first && ev.Status.Terminal() {
					ended = ev.Status
				}
			}
			if ended != test.ends || !pending {
				t.Errorf("got the end %q of the first run; want %q; got PENDING of the next: %t",
					ended, test.ends, pending)
			}
		})
	}
}
