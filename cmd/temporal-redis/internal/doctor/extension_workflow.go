package doctor

import (
	"context"
	"errors"
	"fmt"
	"time"

	enumspb "go.temporal.io/api/enums/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"
)

const (
	timerSignal = "start-timer"
	endSignal   = "end"

	// stopTimeout bounds each of the two ways to close the test workflow.
	stopTimeout = 3 * time.Second
)

// testWorkflow is the workflow of the check "extension", with a worker and a task queue of its own. It only schedules two
// activities and a timer. It runs in this process, so it reports what happens to them on channels.
type testWorkflow struct {
	client client.Client
	name   string // the workflow's id and task queue
	worker sdkworker.Worker

	short, long *testActivity
	survived    chan bool // whether the short activity was still open when the timer fired
}

// newTestWorkflow returns a workflow for a check that takes at most timeLimit. short is the short activity's timeout.
func newTestWorkflow(c client.Client, short, timeLimit time.Duration) *testWorkflow {
	name := uniqueName()
	// The server schedules no retry beyond the timeouts of an activity and its workflow. The long activity can be
	// requeued until timeLimit, with a delay of timeLimit.
	long := 2*timeLimit + time.Second
	return &testWorkflow{
		client: c, name: name, worker: sdkworker.New(c, name, sdkworker.Options{}),
		short: newTestActivity(c, "short", short), long: newTestActivity(c, "long", long), survived: make(chan bool, 1),
	}
}

// start starts the worker and the workflow. Call stop even after an error, because the server may have got the request.
func (w *testWorkflow) start(ctx context.Context) error {
	w.worker.RegisterWorkflowWithOptions(w.run, workflow.RegisterOptions{Name: doctorName})
	for _, a := range []*testActivity{w.short, w.long} {
		w.worker.RegisterActivityWithOptions(a.run, activity.RegisterOptions{Name: a.name})
	}
	if err := w.worker.Start(); err != nil {
		return err
	}
	options := client.StartWorkflowOptions{ID: w.name, TaskQueue: w.name, WorkflowExecutionTimeout: w.long.timeout}
	_, err := w.client.ExecuteWorkflow(ctx, options, doctorName)
	return err
}

// outlastShortTimeout waits for longer than the short activity's timeout, and reports whether that activity is still open.
// It waits with a timer of the workflow, so that a server whose timers are all late does not pass by accident.
func (w *testWorkflow) outlastShortTimeout(ctx context.Context) (survived bool, err error) {
	if err := w.client.SignalWorkflow(ctx, w.name, "", timerSignal, nil); err != nil {
		return false, err
	}
	select {
	case survived := <-w.survived:
		return survived, nil
	case <-ctx.Done():
		return false, ctx.Err()
	}
}

// stop lets the workflow complete, or else terminates it, and stops the worker.
func (w *testWorkflow) stop(ctx context.Context) {
	defer w.worker.Stop()
	if err := w.complete(ctx); err == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	_ = w.client.TerminateWorkflow(ctx, w.name, "", "the check is over") // after an error, the workflow's timeout closes it
}

func (w *testWorkflow) complete(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	if err := w.client.SignalWorkflow(ctx, w.name, "", endSignal, nil); err != nil {
		return err
	}
	return w.client.GetWorkflow(ctx, w.name, "").Get(ctx, nil)
}

// run is the code of the workflow.
func (w *testWorkflow) run(ctx workflow.Context) error {
	short := w.short.schedule(ctx)
	w.long.schedule(ctx)
	workflow.Go(ctx, func(ctx workflow.Context) {
		workflow.GetSignalChannel(ctx, timerSignal).Receive(ctx, nil)
		if err := workflow.Sleep(ctx, w.short.timeout+timerMargin); err == nil {
			offer(w.survived, !short.IsReady())
		}
	})
	workflow.GetSignalChannel(ctx, endSignal).Receive(ctx, nil)
	return nil
}

// testActivity is an activity that is scheduled with one attempt. Its attempts keep running until a request ends them.
type testActivity struct {
	service workflowservice.WorkflowServiceClient
	name    string
	timeout time.Duration // both start-to-close and schedule-to-close

	started chan activity.Info
	closed  chan error
}

func newTestActivity(c client.Client, name string, timeout time.Duration) *testActivity {
	return &testActivity{
		service: c.WorkflowService(), name: name, timeout: timeout, started: make(chan activity.Info, 1), closed: make(chan error, 1),
	}
}

// errClosed means that the server has closed an activity instead of starting another attempt.
var errClosed = errors.New("the activity has failed or timed out")

// awaitAttempt waits until the next attempt has started, and returns the requests about that attempt. The error is
// errClosed if there will be no such attempt, unless the reason is that the worker has not got the task in time.
func (a *testActivity) awaitAttempt(ctx context.Context) (activityRequests, error) {
	select {
	case info := <-a.started:
		attempt := requestsAbout(a.service, info.Namespace, info.WorkflowExecution, info.ActivityID)
		attempt.token, attempt.startedAt = info.TaskToken, info.StartedTime
		return attempt, nil
	case err := <-a.closed:
		if timeout, ok := errors.AsType[*temporal.TimeoutError](err); ok && timeout.TimeoutType() == enumspb.TIMEOUT_TYPE_SCHEDULE_TO_START {
			return activityRequests{}, fmt.Errorf("the task was queued for over %s", a.timeout)
		}
		return activityRequests{}, errClosed
	case <-ctx.Done():
		return activityRequests{}, ctx.Err()
	}
}

// schedule is workflow code that schedules the activity.
func (a *testActivity) schedule(ctx workflow.Context) workflow.Future {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
		ActivityID: a.name, StartToCloseTimeout: a.timeout, ScheduleToCloseTimeout: a.timeout,
		RetryPolicy: &temporal.RetryPolicy{MaximumAttempts: 1, InitialInterval: time.Millisecond},
	})
	result := workflow.ExecuteActivity(ctx, a.name)
	workflow.Go(ctx, func(ctx workflow.Context) {
		if err := result.Get(ctx, nil); !temporal.IsCanceledError(err) { // an operator's cancellation is no fault of the server
			offer(a.closed, err)
		}
	})
	return result
}

// run is the code of the activity.
func (a *testActivity) run(ctx context.Context) error {
	offer(a.started, activity.GetInfo(ctx))
	return activity.ErrResultPending
}

// offer sends a value unless the channel is full. Workflow code must not block, and sends its values again in a replay.
// It is safe in a workflow, because it never blocks and no decision of the workflow depends on it.
//
//workflowcheck:ignore
func offer[T any](to chan<- T, value T) {
	select {
	case to <- value:
	default:
	}
}
