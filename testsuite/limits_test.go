package testsuite_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/testsuite"
	"github.com/compozy/temporal-redis/worker"
)

func spendAndBackOff(ctx context.Context) error {
	return errors.Join(activities.Spend(ctx, 1000), activities.Spend(ctx, -200), activities.Backoff(ctx, time.Hour))
}

func spendTwice(ctx workflow.Context) error {
	ctx = workflow.WithStartToCloseTimeout(ctx, time.Minute)
	ctx = interceptors.WithLimit(ctx, "tenant", 1)
	if err := workflow.ExecuteActivity(ctx, spendAndBackOff).Get(ctx, nil); err != nil {
		return err
	}
	return workflow.ExecuteActivity(ctx, spendAndBackOff).Get(ctx, nil)
}

func TestSpendAndBackoff_succeed_delay_nothing_and_are_recorded(t *testing.T) {
	t.Parallel()
	production := worker.Options{QueueLimits: map[string]worker.Limit{"anthropic": {Concurrency: 1, TokensPerMinute: 10}}}
	for name, options := range map[string]testsuite.Options{"no limits": {}, "limits": {Plugin: production}} {
		t.Run("an activity with "+name, func(t *testing.T) {
			t.Parallel()
			env := testsuite.NewActivityEnvironment(t, options)
			env.RegisterActivity(spendAndBackOff)
			_, err := env.ExecuteActivity(spendAndBackOff)
			if err != nil || env.Spent() != 800 || !slices.Equal(env.Backoffs(), []time.Duration{time.Hour}) {
				t.Errorf("got %v, %d tokens and the backoffs %v; want 800 and an hour", err, env.Spent(), env.Backoffs())
			}
		})
		t.Run("a workflow with "+name, func(t *testing.T) {
			t.Parallel()
			env := testsuite.NewWorkflowEnvironment(t, options)
			env.RegisterActivity(spendAndBackOff)
			env.ExecuteWorkflow(spendTwice)
			if err := env.GetWorkflowError(); err != nil || env.Spent() != 1600 || len(env.Backoffs()) != 2 {
				t.Errorf("got %v, %d tokens and the backoffs %v; want 1600 and two", err, env.Spent(), env.Backoffs())
			}
		})
	}
}
