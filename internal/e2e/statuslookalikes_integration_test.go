//go:build integration

package e2e

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/interceptor"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/bridge/reason"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/worker"
)

// lookalikes has tasks whose statuses resemble others, and fails with an error that resembles a termination.
func lookalikes(ctx workflow.Context) error {
	ctx = workflow.WithActivityOptions(ctx, attempts(2))
	call := func(task, ending string) workflow.Future {
		return workflow.ExecuteActivity(interceptors.WithTask(ctx, task), "end", ending)
	}
	for _, one := range []workflow.Future{
		call("parallel", "failure"), call("parallel", "success"),
		call("cancellation", "cancellation"), call("wrapped", "wrapped pending"), call("intercepted", "pending"), call("repeated", "failure"),
	} {
		_ = one.Get(ctx, nil) // the test examines its status
	}
	return errors.Join(errors.New("terminated: the instance was reclaimed"), call("repeated", "success").Get(ctx, nil))
}

// wrapsPending is an interceptor that turns activity.ErrResultPending into a failure, by wrapping it.
type wrapsPending struct {
	interceptor.WorkerInterceptorBase
	interceptor.ActivityInboundInterceptorBase
}

func (*wrapsPending) InterceptActivity(_ context.Context, next interceptor.ActivityInboundInterceptor) interceptor.ActivityInboundInterceptor {
	return &wrapsPending{Next: next}
}

func (w *wrapsPending) ExecuteActivity(ctx context.Context, in *interceptor.ExecuteActivityInput) (any, error) {
	result, err := w.Next.ExecuteActivity(ctx, in)
	if in.Args[0] == "pending" {
		err = fmt.Errorf("intercepted: %w", err)
	}
	return result, err
}

func TestStatusesAgreeWithHistoryDespiteLookalikes(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	stalls := newStallDetector()
	s.client = dialSetup(t, client.Options{Plugins: []client.Plugin{s.plugin, stalls.plugin()}}).client
	s.startWorker(t, sdkworker.Options{Interceptors: []interceptor.WorkerInterceptor{new(wrapsPending)}}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(lookalikes)
		register(r, "end", func(_ context.Context, ending string) error {
			return map[string]error{
				"failure":         errors.New("as planned"),
				"cancellation":    fmt.Errorf("the export has not finished: %w", temporal.NewCanceledError()),
				"pending":         activity.ErrResultPending,
				"wrapped pending": fmt.Errorf("later: %w", activity.ErrResultPending),
			}[ending]
		})
	})
	const delay = 2 * time.Second
	run := s.startWith(ctx, t, client.StartWorkflowOptions{ID: newID(), StartDelay: delay}, lookalikes)
	published := s.events(ctx, t, run.GetID())
	if at := slices.IndexFunc(published, func(ev notifier.Event) bool { return ev.Status == notifier.StatusWaiting }); at >= 0 {
		t.Errorf("got %+v; want no task that waits for its result", published[at])
	}
	snapshot, err := s.hub(t).States(ctx, run.GetID())
	must(t, err)
	ofSource, err := worker.NewStatusSource(s.client, nil).States(ctx, run.GetID())
	must(t, err)
	hasLostTask := stalls.hasLostTask(run.GetID(), s.history(ctx, t, run))

	for name, events := range map[string][]notifier.Event{"log": published, "snapshot": snapshot, "source": ofSource} {
		var state notifier.Workflow
		for _, ev := range events {
			state.Apply(ev)
		}
		if !state.Failed() || reason.IsTermination(state.Reason) || len(state.Tasks) != 5 {
			t.Errorf("%s: got %s, %q and %d tasks; want a failure that is no termination, and 5 tasks", name, state.Status, state.Reason, len(state.Tasks))
		}
		if waited := state.Started.Sub(state.Event().RunCreated); waited < delay/2 {
			t.Errorf("%s: the run has started after %v; want its delay of %v", name, waited, delay)
		}
		for _, task := range state.Tasks {
			// A last attempt times out if a busy server loses its task.
			hasFailed := task.Status == notifier.StatusFailed || hasLostTask && task.Status == notifier.StatusTimedOut
			if hasFailed == (task.Name == "repeated") {
				t.Errorf("%s: the task %q is %s; want FAILED for all tasks but the repeated one", name, task.Name, task.Status)
			}
		}
	}
}
