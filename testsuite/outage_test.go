package testsuite_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/testsuite"
	"github.com/compozy/temporal-redis/worker"
)

// chargeEachMinute charges every minute. Without the plugin, even a short outage would use up its attempts.
func chargeEachMinute(ctx workflow.Context, ref redisstate.Ref) (int, error) {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
		StartToCloseTimeout: time.Minute, ScheduleToStartTimeout: time.Minute, ScheduleToCloseTimeout: 2 * time.Minute,
		HeartbeatTimeout: 10 * time.Second, RetryPolicy: &temporal.RetryPolicy{InitialInterval: time.Second, MaximumAttempts: 1},
	})
	total := 0
	for range 5 {
		var amount int
		critical := interceptors.WithPolicy(interceptors.WithConfig(ctx, ref), interceptors.Critical)
		if err := workflow.ExecuteActivity(critical, charge).Get(ctx, &amount); err != nil {
			return total, err
		}
		total += amount
		if err := workflow.Sleep(ctx, time.Minute); err != nil {
			return total, err
		}
	}
	return total, nil
}

// chargeThroughAnOutage runs chargeEachMinute while Redis is unavailable for ten minutes. It returns the
// environment, how often the code of the activity began, and the virtual time of the workflow.
func chargeThroughAnOutage(t *testing.T, options worker.Options) (env *testsuite.WorkflowEnvironment, started int, took time.Duration) {
	t.Helper()
	options.Redis.NearCacheBytes = -1
	env = testsuite.NewWorkflowEnvironment(t, testsuite.Options{Plugin: options})
	env.RegisterActivityWithOptions(func(ctx context.Context) (int, error) {
		started++
		return charge(ctx)
	}, activity.RegisterOptions{Name: "charge"})
	refs := env.SaveConfigs(redisstate.Entry{ID: "charge", Value: chargeConfig{Amount: 42}})
	began := env.Now()
	env.RegisterDelayedCallback(env.StopRedis, 90*time.Second)
	env.RegisterDelayedCallback(env.StartRedis, 90*time.Second+10*time.Minute)
	env.ExecuteWorkflow(chargeEachMinute, refs[0])
	return env, started, env.Now().Sub(began)
}

func TestActivity_loses_no_attempt_in_an_outage_of_ten_virtual_minutes(t *testing.T) {
	t.Parallel()
	env, started, took := chargeThroughAnOutage(t, worker.Options{Pause: interceptors.Pause{Attempts: interceptors.On}})
	var total int
	err := env.GetWorkflowResult(&total)
	if err != nil || total != 5*42 || started != 5 {
		t.Errorf("got total %d after %d starts, %v; want %d after 5", total, started, err, 5*42)
	}
	if took < 13*time.Minute {
		t.Errorf("the workflow took %v of virtual time; want at least 13m", took)
	}
}

func TestActivity_loses_its_attempts_in_an_outage_if_the_options_say_so(t *testing.T) {
	t.Parallel()
	env, _, _ := chargeThroughAnOutage(t, worker.Options{
		Pause:        interceptors.Pause{Attempts: interceptors.Off},
		FlushTimeout: 100 * time.Millisecond, // Redis is still down at the end
	})
	if env.GetWorkflowError() == nil {
		t.Error("got no error; want an outage that uses up the attempts")
	}
}

// The activity is one of the plugin's own. Its code calls Redis itself, and so notices the outage itself.
func TestPinConfigs_loses_no_attempt_in_an_outage(t *testing.T) {
	t.Parallel()
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{Plugin: worker.Options{
		Redis: redisstate.Options{NearCacheBytes: -1, MaxRetries: -1},
	}})
	refs := env.SaveConfigs(redisstate.Entry{ID: "charge", Value: chargeConfig{Amount: 42}})
	env.RegisterDelayedCallback(env.StopRedis, time.Second)
	env.RegisterDelayedCallback(env.StartRedis, 10*time.Minute)
	env.ExecuteWorkflow(func(ctx workflow.Context) ([]redisstate.Ref, error) {
		if err := workflow.Sleep(ctx, time.Minute); err != nil {
			return nil, err
		}
		ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
			StartToCloseTimeout: time.Minute,
			RetryPolicy:         &temporal.RetryPolicy{InitialInterval: time.Second, MaximumAttempts: 2},
		})
		return activities.PinConfigs(ctx, "charge")
	})
	var pinned []redisstate.Ref
	if err := env.GetWorkflowResult(&pinned); err != nil || len(pinned) != 1 || pinned[0] != refs[0] {
		t.Errorf("got %v, %v; want %v", pinned, err, refs)
	}
}

// The user's code calls a store while Redis is unavailable. The call waits instead of using an attempt.
func TestStore_calls_in_an_activity_wait_for_Redis(t *testing.T) {
	t.Parallel()
	for name, call := range map[string]func(context.Context, *testsuite.ActivityEnvironment) error{
		"Get": func(ctx context.Context, env *testsuite.ActivityEnvironment) error {
			_, err := env.Store().Get(ctx, redisstate.ID("charge"))
			return err
		},
		"Set": func(ctx context.Context, _ *testsuite.ActivityEnvironment) error {
			_, err := activities.SaveConfigs(ctx, redisstate.Entry{ID: "new", Value: 1})
			return err
		},
		"SetMetadata": func(ctx context.Context, env *testsuite.ActivityEnvironment) error {
			return env.Store().SetMetadata(ctx, "new", []byte("x"), 0)
		},
		"Session.Set": func(ctx context.Context, _ *testsuite.ActivityEnvironment) error {
			session, err := activities.Session(ctx)
			if err != nil {
				return err
			}
			return session.Set(ctx, "new", 1)
		},
		"Incr, which never counts twice": func(ctx context.Context, env *testsuite.ActivityEnvironment) error {
			n, err := env.Counters().Incr(ctx, "calls", 1)
			for errors.Is(err, redisstate.ErrOutcomeUnknown) { // once for each connection that was open
				n, err = env.Counters().Incr(ctx, "calls", 1)
			}
			if err == nil && n != 1 {
				err = fmt.Errorf("got a count of %d; want 1", n)
			}
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := testsuite.NewActivityEnvironment(t, testsuite.Options{Plugin: worker.Options{
				Redis: redisstate.Options{NearCacheBytes: -1, MaxRetries: -1}, Pause: interceptors.Pause{Hold: interceptors.On},
			}})
			env.SaveConfigs(redisstate.Entry{ID: "charge", Value: chargeConfig{Amount: 42}})
			env.RegisterActivityWithOptions(func(ctx context.Context) error {
				env.StopRedis()
				time.AfterFunc(300*time.Millisecond, env.StartRedis)
				return call(ctx, env)
			}, activity.RegisterOptions{Name: "act"})
			if _, err := env.ExecuteActivity("act"); err != nil {
				t.Error(err)
			}
		})
	}
}
