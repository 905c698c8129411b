package testsuite_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"
	"uuid"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/testsuite"
	"github.com/compozy/temporal-redis/worker"
)

// chargesSource returns a source that can regenerate the config, and counts its loads.
func chargesSource(loads *atomic.Int64) redisstate.Source {
	return redisstate.SourceFunc(func(context.Context, redisstate.Key) (redisstate.Entry, error) {
		loads.Add(1)
		return redisstate.Entry{Value: chargeConfig{Amount: 42}}, nil
	})
}

// chargeTwice charges, flushes Redis and charges again.
func chargeTwice(ctx workflow.Context, ref redisstate.Ref) (int, error) {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
		StartToCloseTimeout: time.Minute, RetryPolicy: &temporal.RetryPolicy{MaximumAttempts: 2},
	})
	total := 0
	for i := range 2 {
		var amount int
		if err := workflow.ExecuteActivity(interceptors.WithConfig(ctx, ref), charge).Get(ctx, &amount); err != nil {
			return 0, err
		}
		total += amount
		if i == 0 {
			if err := workflow.ExecuteActivity(ctx, "flush").Get(ctx, nil); err != nil {
				return 0, err
			}
		}
	}
	return total, nil
}

// chargeAroundAFlush runs chargeTwice on a worker with the given source, which may be nil.
func chargeAroundAFlush(t *testing.T, source redisstate.Source) (total int, err error) {
	t.Helper()
	options := redisstate.Options{Source: source}
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{Plugin: worker.Options{Redis: options}})
	env.RegisterActivity(charge)
	env.RegisterActivityWithOptions(func(context.Context) error {
		env.FlushRedis()
		return nil
	}, activity.RegisterOptions{Name: "flush"})
	refs := env.SaveConfigs(redisstate.Entry{ID: "charge", Value: chargeConfig{Amount: 42}})
	env.ExecuteWorkflow(chargeTwice, refs[0])
	err = env.GetWorkflowResult(&total)
	return total, err
}

func TestSource_regenerates_configs_after_a_flush(t *testing.T) {
	t.Parallel()
	var loads atomic.Int64
	total, err := chargeAroundAFlush(t, chargesSource(&loads))
	if err != nil || total != 84 || loads.Load() != 1 {
		t.Errorf("got total %d after %d loads, %v; want 84 after 1", total, loads.Load(), err)
	}
}

func TestConfig_is_not_found_after_a_flush_without_a_source(t *testing.T) {
	t.Parallel()
	_, err := chargeAroundAFlush(t, nil)
	wantRetryableConfigNotFound(t, err)
}

func wantRetryableConfigNotFound(t *testing.T, err error) {
	t.Helper()
	app, ok := errors.AsType[*temporal.ApplicationError](err)
	if !ok || app.Type() != interceptors.ConfigNotFound || app.NonRetryable() {
		t.Fatalf("got %v; want a retryable ConfigNotFound", err)
	}
}

// Two workers share a task queue. One has no source and returns a retryable error, so that the other one can
// run the activity.
func TestWorker_without_a_source_leaves_the_activity_to_one_with_a_source(t *testing.T) {
	t.Parallel()
	shared := "embedded://" + uuid.New().String()
	var loads atomic.Int64
	withoutSource := testsuite.NewActivityEnvironment(t, testsuite.Options{Plugin: worker.Options{
		Redis: redisstate.Options{URL: shared},
	}})
	withSource := testsuite.NewActivityEnvironment(t, testsuite.Options{Plugin: worker.Options{
		Redis: redisstate.Options{URL: shared, Source: chargesSource(&loads)},
	}})
	config, err := redisstate.NewConfig("charge", "", chargeConfig{Amount: 42})
	if err != nil {
		t.Fatal(err)
	}
	for _, env := range []*testsuite.ActivityEnvironment{withoutSource, withSource} {
		env.RegisterActivity(charge)
		env.SetCall(config.Ref, "charge-card", interceptors.Policy{})
	}
	_, err = withoutSource.ExecuteActivity(charge)
	wantRetryableConfigNotFound(t, err)
	result, err := withSource.ExecuteActivity(charge)
	if err != nil {
		t.Fatal(err)
	}
	var amount int
	if err := result.Get(&amount); err != nil || amount != 42 || loads.Load() != 1 {
		t.Fatalf("with a source: got %d after %d loads, %v; want 42 after 1", amount, loads.Load(), err)
	}
	// The source has saved the config, so the first worker succeeds, too.
	if _, err := withoutSource.ExecuteActivity(charge); err != nil {
		t.Fatalf("got %v; want the saved config", err)
	}
}

func TestSource_that_fails_is_retried(t *testing.T) {
	t.Parallel()
	failing := redisstate.SourceFunc(func(context.Context, redisstate.Key) (redisstate.Entry, error) {
		return redisstate.Entry{}, errors.New("the database is down")
	})
	env := testsuite.NewActivityEnvironment(t, testsuite.Options{Plugin: worker.Options{
		Redis: redisstate.Options{Source: failing},
	}})
	config, err := redisstate.NewConfig("charge", "", chargeConfig{Amount: 42})
	if err != nil {
		t.Fatal(err)
	}
	env.RegisterActivity(charge)
	env.SetCall(config.Ref, "charge-card", interceptors.Policy{})
	_, err = env.ExecuteActivity(charge)
	wantRetryableConfigNotFound(t, err)
}
