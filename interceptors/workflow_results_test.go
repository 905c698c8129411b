package interceptors_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/interceptor"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/testsuite"
)

// wrapping is a program's interceptor. It wraps the futures of the activity "wrapped", and counts calls of Await.
type wrapping struct {
	interceptor.WorkerInterceptorBase
	awaits int
}

func (w *wrapping) InterceptWorkflow(_ workflow.Context, next interceptor.WorkflowInboundInterceptor) interceptor.WorkflowInboundInterceptor {
	return &wrappingInbound{interceptor.WorkflowInboundInterceptorBase{Next: next}, w}
}

type wrappingInbound struct {
	interceptor.WorkflowInboundInterceptorBase
	root *wrapping
}

func (i *wrappingInbound) Init(next interceptor.WorkflowOutboundInterceptor) error {
	return i.Next.Init(&wrappingOutbound{interceptor.WorkflowOutboundInterceptorBase{Next: next}, i.root})
}

type wrappingOutbound struct {
	interceptor.WorkflowOutboundInterceptorBase
	root *wrapping
}

func (o *wrappingOutbound) ExecuteActivity(ctx workflow.Context, activityType string, args ...any) workflow.Future {
	future := o.Next.ExecuteActivity(ctx, activityType, args...)
	if activityType == "wrapped" {
		return struct{ workflow.Future }{future}
	}
	return future
}

func (o *wrappingOutbound) Await(ctx workflow.Context, condition func() bool) error {
	o.root.awaits++
	return o.Next.Await(ctx, condition)
}

func TestResultsArePublishedWhileAnEarlierActivityIsPending(t *testing.T) {
	t.Parallel()
	own := new(wrapping)
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{Worker: sdkworker.Options{Interceptors: []interceptor.WorkerInterceptor{own}}})
	lastHasRun := make(chan struct{})
	for name, code := range map[string]any{
		"slow":    func(context.Context) error { <-lastHasRun; return nil },
		"first":   doNothing,
		"second":  doNothing,
		"wrapped": doNothing,
		"last":    func(context.Context) error { close(lastHasRun); return nil },
	} {
		env.RegisterActivityWithOptions(code, activity.RegisterOptions{Name: name})
	}
	env.ExecuteWorkflow(func(ctx workflow.Context) error {
		ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{StartToCloseTimeout: time.Minute})
		slow := workflow.ExecuteActivity(ctx, "slow")
		for _, name := range []string{"first", "wrapped", "second", "first", "last"} {
			if err := workflow.ExecuteActivity(ctx, name).Get(ctx, nil); err != nil {
				return err
			}
		}
		return slow.Get(ctx, nil)
	})

	events := describe(env.Events(t.Context(), workflowID, ended))
	beforeLast := events[:slices.Index(events, "last RUNNING attempt=1 final=false")+1]
	for _, name := range []string{"first", "second", "wrapped"} {
		if !slices.Contains(beforeLast, name+" SUCCESS attempt=0 final=true") {
			t.Errorf("got %v; want the final status of %s before the last activity runs", events, name)
		}
	}
	if own.awaits > 0 {
		t.Errorf("the program's interceptor saw %d calls of Await; want none", own.awaits)
	}
}

// A callback that blocks does not count as progress for the SDK, so only a new coroutine makes it check the condition
// again in the same workflow task. Released versions started one for each call, and their histories have to replay.
func TestEachCallLetsOtherCoroutinesRunAgain(t *testing.T) {
	t.Parallel()
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
	env.RegisterActivityWithOptions(func() error { return nil }, activity.RegisterOptions{Name: "slow"})
	env.OnActivity("slow").After(time.Hour).Return(nil)
	var waited time.Duration
	env.ExecuteWorkflow(func(ctx workflow.Context) error {
		ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{StartToCloseTimeout: 2 * time.Hour})
		started, hasFired := workflow.Now(ctx), false
		workflow.ExecuteActivity(ctx, "slow")
		workflow.Go(ctx, func(ctx workflow.Context) {
			workflow.NewSelector(ctx).AddFuture(workflow.NewTimer(ctx, time.Minute), func(workflow.Future) {
				hasFired = true
				_ = workflow.ExecuteActivity(ctx, "slow").Get(ctx, nil)
			}).Select(ctx)
		})
		err := workflow.Await(ctx, func() bool { return hasFired })
		waited = workflow.Now(ctx).Sub(started)
		return errors.Join(err, workflow.Sleep(ctx, 2*time.Hour)) // until the activities have ended
	})
	if err := env.GetWorkflowError(); err != nil || waited != time.Minute {
		t.Errorf("got %v after %v; want the workflow to resume with the timer", err, waited)
	}
}
