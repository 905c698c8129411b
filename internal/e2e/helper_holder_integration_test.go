//go:build integration

package e2e

import (
	"context"
	"slices"
	"testing"
	"time"

	"go.temporal.io/api/enums/v1"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/notifier"
)

// holding is the input of holdSteps.
type holding struct {
	Name    string
	Permits int  // 0 for a lock
	Pauses  bool // between its two activities, until the signal "resume"
}

func (h holding) run(ctx workflow.Context, fn func(workflow.Context) error) error {
	if h.Permits == 0 {
		return interceptors.RunLocked(ctx, h.Name, fn)
	}
	return interceptors.RunLimited(ctx, h.Name, h.Permits, fn)
}

// holdSteps runs the activity "act" twice inside a hold.
func holdSteps(ctx workflow.Context, h holding) error {
	return h.run(ctx, func(ctx workflow.Context) error {
		options := attempts(3)
		options.StartToCloseTimeout = time.Hour
		ctx = workflow.WithActivityOptions(ctx, options)
		if err := workflow.ExecuteActivity(ctx, "act").Get(ctx, nil); err != nil {
			return err
		}
		if h.Pauses {
			workflow.GetSignalChannel(ctx, "resume").Receive(ctx, nil)
		}
		return workflow.ExecuteActivity(ctx, "act").Get(ctx, nil)
	})
}

func (s *setup) serveHolds(t *testing.T, o sdkworker.Options, act func(context.Context) error, workflows ...any) sdkworker.Worker {
	t.Helper()
	return s.startWorker(t, o, func(r sdkworker.Registry) {
		for _, w := range append(workflows, holdSteps, callActivities) {
			r.RegisterWorkflow(w)
		}
		register(r, "act", act)
	})
}

// startHolder starts holdSteps, and returns when it pauses between its activities.
func (s *setup) startHolder(ctx context.Context, t *testing.T, h holding) client.WorkflowRun {
	t.Helper()
	h.Pauses = true
	run := s.start(ctx, t, holdSteps, h)
	testinfra.EventuallyContext(ctx, t, "the holder pauses", func() bool {
		events := s.history(ctx, t, run).GetEvents()
		return len(eventsOfType(events, enums.EVENT_TYPE_ACTIVITY_TASK_COMPLETED)) == 2 &&
			events[len(events)-1].GetEventType() == enums.EVENT_TYPE_WORKFLOW_TASK_COMPLETED
	})
	return run
}

func (s *setup) resume(ctx context.Context, t *testing.T, run client.WorkflowRun) {
	t.Helper()
	must(t, s.client.SignalWorkflow(ctx, run.GetID(), "", "resume", nil))
}

// untilWaitsFor returns what the first WAITING event of a run waits for.
func (s *setup) untilWaitsFor(ctx context.Context, t *testing.T, run client.WorkflowRun) notifier.Wait {
	t.Helper()
	hub, err := s.plugin.Subscriber(ctx)
	must(t, err)
	sub, err := hub.Subscribe(ctx, run.GetID(), notifier.FromStart(), notifier.WithStatusSource(nil))
	must(t, err)
	defer sub.Close()
	for ev := range sub.Events() {
		if ev.Wait != nil {
			return *ev.Wait
		}
	}
	t.Fatalf("the workflow did not wait: %v", sub.Err())
	return notifier.Wait{}
}

// heldAs returns the locks and permits with a name.
func (s *setup) heldAs(ctx context.Context, t *testing.T, name string) []locking.Held {
	t.Helper()
	locks, err := s.plugin.Locks(ctx)
	must(t, err)
	all, err := locks.List(ctx)
	must(t, err)
	return slices.DeleteFunc(all, func(h locking.Held) bool { return h.Resource != name })
}
