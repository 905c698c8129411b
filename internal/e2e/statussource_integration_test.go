//go:build integration

package e2e

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/worker"
)

// sourceEvents are the events of a subscriber with a status source. It polls Temporal soon
// after events stop, with a client without the plugin.
type sourceEvents <-chan notifier.Event

func subscribeWithSource(ctx context.Context, t *testing.T, redisURL, workflowID string) sourceEvents {
	t.Helper()
	redis, _, err := newSetup(t, redisURL).plugin.Redis(ctx)
	must(t, err)
	hub, err := notifier.NewSubscriber(redis, notifier.SubscriberOptions{
		Namespace: keys.NamespaceFor("default"), StatusEvery: 50 * time.Millisecond,
		Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry(),
	})
	must(t, err)
	t.Cleanup(func() { _ = hub.Close() })
	source := worker.NewStatusSource(newPlainSetup(t).client, nil)
	sub, err := hub.Subscribe(ctx, workflowID, notifier.WithStatusSource(source))
	must(t, err)
	t.Cleanup(sub.Close)
	return sub.Events()
}

// theWorkflow is the task id in events of the workflow itself.
const theWorkflow = ""

// await waits until the source reports a status of a task.
func (s sourceEvents) await(ctx context.Context, t *testing.T, task string, want notifier.Status) notifier.Event {
	t.Helper()
	for {
		select {
		case ev := <-s:
			if ev.Origin == notifier.OriginSource && ev.TaskID == task && ev.Status == want {
				return ev
			}
		case <-ctx.Done():
			t.Fatalf("the source does not report %q %s", task, want)
		}
	}
}

// noError is the error type with which a task of twoTasks succeeds.
const noError = ""

// twoTasks runs a task that succeeds, and one that ends with an error of the given type.
func twoTasks(ctx workflow.Context, errType string) error {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
		StartToCloseTimeout: time.Minute, RetryPolicy: &temporal.RetryPolicy{InitialInterval: time.Hour},
	})
	if err := workflow.ExecuteActivity(interceptors.WithTask(ctx, "first"), "task", noError).Get(ctx, nil); err != nil {
		return err
	}
	return workflow.ExecuteActivity(interceptors.WithTask(ctx, "second"), "task", errType).Get(ctx, nil)
}

func registerTwoTasks(r sdkworker.Registry) {
	r.RegisterWorkflow(twoTasks)
	register(r, "task", func(ctx context.Context, errType string) error {
		switch errType {
		case noError:
			return nil
		case "still running":
			<-activity.GetWorkerStopChannel(ctx)
			return nil
		}
		return temporal.NewApplicationError("as planned", errType)
	})
}

func TestStatusSourceReportsEndsThatNoWorkerPublishes(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	url := redistest.Shared(t).URL()
	s := newSetup(t, url)
	plain := newPlainSetup(t)

	run := s.start(ctx, t, twoTasks, noError)
	events := subscribeWithSource(ctx, t, url, run.GetID())
	must(t, plain.client.TerminateWorkflow(ctx, run.GetID(), "", "enough"))
	ev := events.await(ctx, t, theWorkflow, notifier.StatusFailed)
	if !ev.EndsWorkflow() || ev.Reason != "terminated: enough" || ev.RunID != run.GetRunID() {
		t.Errorf("got %+v; want the end of the run, with the reason of the termination", ev)
	}

	run = s.startWith(ctx, t, client.StartWorkflowOptions{ID: newID(), WorkflowExecutionTimeout: time.Second}, twoTasks, noError)
	events = subscribeWithSource(ctx, t, url, run.GetID())
	ev = events.await(ctx, t, theWorkflow, notifier.StatusTimedOut)
	if !ev.EndsWorkflow() {
		t.Errorf("got %+v for a timeout; want the end of the workflow", ev)
	}

	source := worker.NewStatusSource(plain.client, nil)
	if states, err := source.States(ctx, newID()); err != nil || len(states) != 0 {
		t.Errorf("got %v, %v for an unknown workflow; want nothing", states, err)
	}
}

// The subscriber gets no events of the worker, which publishes to another Redis.
func TestStatusSourceReportsTasksWhoseEventsAreLost(t *testing.T) {
	t.Parallel()
	url := redistest.Shared(t).URL()
	elsewhere := newSetup(t, redistest.Start(t).URL())
	elsewhere.startWorker(t, sdkworker.Options{}, registerTwoTasks)
	for errType, want := range map[string]notifier.Event{
		noError:                       {Status: notifier.StatusSuccess, Final: true},
		"still running":               {Status: notifier.StatusRunning, Attempt: 1},
		interceptors.RedisUnavailable: {Status: notifier.StatusPaused, Attempt: 1, Reason: "redis"},
		interceptors.LockContended:    {Status: notifier.StatusWaiting, Attempt: 1, Reason: "lock"},
		interceptors.WorkerBusy:       {Status: notifier.StatusWaiting, Attempt: 1, Reason: "slot"},
		"OfTheirOwn":                  {Status: notifier.StatusFailed, Attempt: 1, Reason: "as planned"},
	} {
		t.Run("error type "+errType, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			run := elsewhere.start(ctx, t, twoTasks, errType)
			if want.Final {
				must(t, run.Get(ctx, nil)) // so that the source's first report has the end
			}
			events := subscribeWithSource(ctx, t, url, run.GetID())
			ev := events.await(ctx, t, "second", want.Status)
			if want.Final {
				if end := events.await(ctx, t, theWorkflow, notifier.StatusSuccess); !end.EndsWorkflow() {
					t.Errorf("got %+v; want the end of the workflow", end)
				}
			}
			if ev.Reason != want.Reason || ev.Final != want.Final || ev.Attempt != want.Attempt {
				t.Errorf("got %+v; want the reason, attempt and finality of %+v", ev, want)
			}
			if ev.Call != 2 || ev.ActivityType != "task" || ev.ActivityID == "" {
				t.Errorf("got %+v; want the second call, with the type and the id of its activity", ev)
			}
			if !want.Final {
				must(t, elsewhere.client.TerminateWorkflow(ctx, run.GetID(), "", ""))
			}
		})
	}
}

func TestStatusSourceLeavesOutTasksThatTheWorkersPolicyHides(t *testing.T) {
	t.Parallel()
	hidden := interceptors.Policy{Status: interceptors.Off}
	for name, hide := range map[string]func(*worker.Options){
		"by default": func(o *worker.Options) { o.DefaultPolicy = hidden },
		"by type":    func(o *worker.Options) { o.Policies = map[string]interceptors.Policy{"task": hidden} },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			s := newSetup(t, redistest.Shared(t).URL(), hide)
			s.startWorker(t, sdkworker.Options{}, registerTwoTasks)
			run := s.start(ctx, t, twoTasks, noError)
			must(t, run.Get(ctx, nil))
			states, err := worker.NewStatusSource(s.client, nil).States(ctx, run.GetID())
			if err != nil || len(states) != 1 || !states[0].OfWorkflow() {
				t.Errorf("got %+v, %v; want the state of the workflow alone", states, err)
			}
		})
	}
}

// Only the status source can report this: the attempt has not ended, and its worker cannot
// publish.
func TestStatusSourceReportsATaskWhoseFirstAttemptWaitsForRedis(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	server := redistest.Start(t)
	s := newSetup(t, server.URL())
	s.serve(t, sdkworker.Options{}, succeed)
	s.untilReady(ctx, t)
	o := client.StartWorkflowOptions{ID: newID()}
	events := subscribeWithSource(ctx, t, server.URL(), o.ID)

	server.Kill()
	s.untilNotReady(ctx, t)
	run := s.startWith(ctx, t, o, callActivities, calls{Options: attempts(unlimited), Policy: interceptors.Critical})
	ev := events.await(ctx, t, "act", notifier.StatusPaused)
	if ev.Reason != "redis" || ev.Attempt != 1 {
		t.Errorf("got %+v; want attempt 1 with the reason redis", ev)
	}
	described, err := s.describe(ctx, run.GetID(), "")
	must(t, err)
	if pending := described.GetPendingActivities(); len(pending) != 1 || pending[0].GetLastFailure() != nil {
		t.Errorf("got the pending activities %v; want one that has not failed", pending)
	}
	server.MustRestart(t)
	must(t, run.Get(ctx, nil))
}
