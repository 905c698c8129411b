package testsuite_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/testsuite"
)

// t is the argument of your test function.
var t *testing.T

// An example has no *testing.T of its own, so this test runs them.
func TestExamples(test *testing.T) {
	t = test
	Example_outage()
	Example_source()
}

// An activity with one attempt saves a config while Redis is unavailable.
func Example_outage() {
	var options testsuite.Options
	options.Plugin.Pause.Hold = interceptors.On // calls of stores wait, in real time
	env := testsuite.NewWorkflowEnvironment(t, options)
	env.SetTestTimeout(time.Minute)

	plan := func(ctx context.Context) error {
		env.StopRedis()
		time.AfterFunc(300*time.Millisecond, env.StartRedis)
		_, err := activities.SaveConfigs(ctx, redisstate.Entry{ID: "prompt", Value: "Be brief."})
		return err
	}
	env.RegisterActivity(plan)
	env.ExecuteWorkflow(func(ctx workflow.Context) error {
		ctx = workflow.WithStartToCloseTimeout(ctx, time.Minute)
		ctx = workflow.WithRetryPolicy(ctx, temporal.RetryPolicy{MaximumAttempts: 1})
		return workflow.ExecuteActivity(ctx, plan).Get(ctx, nil)
	})
	if err := env.GetWorkflowError(); err != nil {
		t.Fatal(err)
	}
}

// Redis loses a config. The Source fails once, and restores it for the next attempt.
func Example_source() {
	prompt := redisstate.Entry{ID: "prompt", Value: "Be brief."}
	var loads atomic.Int32
	var options testsuite.Options
	options.Plugin.Redis.Source = redisstate.SourceFunc(func(context.Context, redisstate.Key) (redisstate.Entry, error) {
		if loads.Add(1) == 1 {
			return redisstate.Entry{}, errors.New("the database is restarting")
		}
		return prompt, nil
	})
	env := testsuite.NewWorkflowEnvironment(t, options)
	env.SetTestTimeout(time.Minute)
	refs := env.SaveConfigs(prompt)
	env.FlushRedis()

	ask := func(ctx context.Context) (*string, error) { return activities.Config[string](ctx) }
	env.RegisterActivity(ask)
	env.ExecuteWorkflow(func(ctx workflow.Context) error {
		ctx = workflow.WithStartToCloseTimeout(ctx, time.Minute)
		return workflow.ExecuteActivity(interceptors.WithConfig(ctx, refs[0]), ask).Get(ctx, nil)
	})
	if err := env.GetWorkflowError(); err != nil || loads.Load() != 2 {
		t.Fatalf("got %v after %d loads; want no error after 2", err, loads.Load())
	}
}
