package testsuite_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra/leak"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/testsuite"
	"github.com/compozy/temporal-redis/worker"
)

func TestMain(m *testing.M) { leak.Main(m) }

type chargeConfig struct {
	Amount int `json:"amount"`
}

func charge(ctx context.Context) (int, error) {
	config, err := activities.Config[chargeConfig](ctx)
	if err != nil {
		return 0, err
	}
	return config.Amount, nil
}

func checkout(ctx workflow.Context, ref redisstate.Ref) (int, error) {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{StartToCloseTimeout: time.Minute})
	var amount int
	err := workflow.ExecuteActivity(interceptors.WithConfig(ctx, ref), charge).Get(ctx, &amount)
	return amount, err
}

func TestEnvironment_does_not_warn_of_the_memory_of_its_own_Redis(t *testing.T) {
	t.Parallel()
	var log telemetrytest.Log
	var options testsuite.Options
	options.Plugin.Logger = slog.New(slog.NewTextHandler(&log, nil))
	env := testsuite.NewWorkflowEnvironment(t, options)
	env.RegisterActivity(charge)
	env.ExecuteWorkflow(checkout, env.SaveConfigs(redisstate.Entry{ID: "charge", Value: chargeConfig{}})[0])
	env.Events(t.Context(), "default-test-workflow-id", notifier.Event.EndsWorkflow)
	if err := env.Plugin().Close(t.Context()); err != nil || strings.Contains(log.String(), "op=memory") {
		t.Errorf("got %v and the log %q; want nothing about memory", err, log.String())
	}
}

// The package comment shows this test.
func TestWorkflow_reads_its_config(t *testing.T) {
	t.Parallel()
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
	env.RegisterActivity(charge)
	refs := env.SaveConfigs(redisstate.Entry{ID: "charge", Value: chargeConfig{Amount: 42}})
	env.ExecuteWorkflow(checkout, refs[0])
	var amount int
	if err := env.GetWorkflowResult(&amount); err != nil || amount != 42 {
		t.Fatalf("got amount %d, %v; want 42", amount, err)
	}
	events := env.Events(t.Context(), "default-test-workflow-id", notifier.Event.EndsWorkflow)
	if last := events[len(events)-1]; last.Status != notifier.StatusSuccess {
		t.Errorf("got %s at the end of the workflow; want SUCCESS", last.Status)
	}
}

func TestEnvironments_have_separate_Redis_servers(t *testing.T) {
	t.Parallel()
	a := testsuite.NewActivityEnvironment(t, testsuite.Options{})
	b := testsuite.NewActivityEnvironment(t, testsuite.Options{})
	a.SaveConfigs(redisstate.Entry{ID: "only-in-a", Value: 1})
	if _, err := b.Store().Get(t.Context(), redisstate.ID("only-in-a")); err == nil {
		t.Error("got the config of another environment")
	}
}

// The activity ignores the cancellation of its context. The plugin must report the timeout without the client of
// Temporal's test environment, which would end the whole process.
func TestActivity_that_ignores_its_timeout_does_not_end_the_test_process(t *testing.T) {
	t.Parallel()
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
	env.RegisterActivityWithOptions(func(context.Context) error {
		<-time.After(700 * time.Millisecond) // longer than the timeout and the grace period
		return nil
	}, activity.RegisterOptions{Name: "late"})
	env.ExecuteWorkflow(func(ctx workflow.Context) error {
		ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
			StartToCloseTimeout: 100 * time.Millisecond, RetryPolicy: &temporal.RetryPolicy{MaximumAttempts: 1},
		})
		return workflow.ExecuteActivity(interceptors.WithPolicy(ctx, interceptors.Critical), "late").Get(ctx, nil)
	})
	if _, ok := errors.AsType[*temporal.TimeoutError](env.GetWorkflowError()); !ok {
		t.Errorf("got %v; want a timeout", env.GetWorkflowError())
	}
}

// runCritical runs the activity "act" with the lock of its workflow.
func runCritical(ctx workflow.Context) error {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{StartToCloseTimeout: time.Minute})
	ctx = interceptors.WithPolicy(ctx, interceptors.Critical)
	return workflow.ExecuteActivity(ctx, "act").Get(ctx, nil)
}

func TestActivity_that_panics_releases_its_lock(t *testing.T) {
	t.Parallel()
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
	started := 0
	env.RegisterActivityWithOptions(func(context.Context) error {
		started++
		if started == 1 {
			panic("no money")
		}
		return nil
	}, activity.RegisterOptions{Name: "act"})
	env.ExecuteWorkflow(runCritical)
	if err := env.GetWorkflowError(); err != nil || started != 2 {
		t.Errorf("got %v after %d starts; want success after 2", err, started)
	}
}

// In a test environment, the plugin marks an attempt that does not count by a non-retryable error with a delay.
// An author's own error of that kind must not look like this mark.
func TestActivity_whose_final_error_has_a_delay_runs_once(t *testing.T) {
	t.Parallel()
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
	started := 0
	env.RegisterActivityWithOptions(func(context.Context) error {
		started++
		if started > 1 {
			return nil
		}
		options := temporal.ApplicationErrorOptions{NonRetryable: true, NextRetryDelay: time.Second}
		return temporal.NewApplicationErrorWithOptions("never", "Mine", options)
	}, activity.RegisterOptions{Name: "act"})
	env.ExecuteWorkflow(runCritical)
	if err := env.GetWorkflowError(); err == nil || started != 1 {
		t.Errorf("got %v after %d starts; want the error after 1", err, started)
	}
}

func TestNil_registry_is_replaced_by_a_new_one(t *testing.T) {
	t.Parallel()
	var o testsuite.Options
	o.Plugin.Registerer = (*prometheus.Registry)(nil)
	response := httptest.NewRecorder()
	testsuite.NewWorkflowEnvironment(t, o).Plugin().Handler().ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	if got := response.Body.String(); !strings.Contains(got, "redis_cache_hits") || strings.Contains(got, "go_goroutines") {
		t.Errorf("got %.200q; want only the plugin's metrics", got)
	}
}

// outliveWorkflow runs an activity under a lock that cancels its workflow, and then calls rest. The activity sends no
// heartbeat, so it does not learn of that cancellation.
func outliveWorkflow(t *testing.T, env *testsuite.WorkflowEnvironment, rest func(context.Context)) {
	t.Helper()
	env.RegisterActivityWithOptions(func(ctx context.Context) error {
		env.CancelWorkflow()
		rest(ctx)
		return nil
	}, activity.RegisterOptions{Name: "act"})
	env.ExecuteWorkflow(runCritical)
	if err := env.GetWorkflowError(); !temporal.IsCanceledError(err) {
		t.Errorf("got %v; want a cancellation", err)
	}
}

func TestActivity_that_outlives_its_canceled_workflow_fails_no_test(t *testing.T) {
	t.Parallel()
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{Plugin: worker.Options{FlushTimeout: time.Second, DrainTimeout: time.Millisecond}})
	outliveWorkflow(t, env, func(ctx context.Context) {
		<-ctx.Done()
		<-time.After(50 * time.Millisecond) // its cleanup outlasts DrainTimeout
	})
}

func TestActivity_that_finishes_while_the_environment_closes_is_not_canceled(t *testing.T) {
	t.Parallel()
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{Plugin: worker.Options{FlushTimeout: 3 * time.Second}})
	outliveWorkflow(t, env, func(ctx context.Context) {
		<-t.Context().Done()
		select {
		case <-ctx.Done():
			t.Error("the activity was canceled")
		case <-time.After(100 * time.Millisecond):
		}
	})
}

func TestHoldLock_counts_against_schedule_to_close(t *testing.T) {
	t.Parallel()
	const timesOut = `activity error \(type: act, .*\(type: ScheduleToClose\)`
	for name, test := range map[string]struct {
		timeout, heldFor time.Duration
		want             string // a pattern for the end of the error
	}{
		// While an attempt runs, the SDK's timers run in real time. With a long wait, no earlier attempt is close to the release.
		"just in time":    {timeout: 10 * time.Minute, heldFor: 10*time.Minute - time.Millisecond, want: "<nil>"},
		"within LockWait": {timeout: 10 * time.Second, heldFor: time.Hour, want: timesOut},
		"after LockWait":  {timeout: 2 * time.Minute, heldFor: time.Hour, want: timesOut + `.*\(type: LockContended, retryable: true\)`},
	} {
		env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
		env.RegisterActivityWithOptions(func(context.Context) error { return nil }, activity.RegisterOptions{Name: "act"})
		env.RegisterDelayedCallback(env.HoldLock("acme"), test.heldFor)
		began := env.Now()
		env.ExecuteWorkflow(func(ctx workflow.Context) error {
			ctx = interceptors.WithLock(workflow.WithScheduleToCloseTimeout(ctx, test.timeout), "acme")
			return workflow.ExecuteActivity(ctx, "act").Get(ctx, nil)
		})
		got, took := fmt.Sprint(env.GetWorkflowError()), env.Now().Sub(began).Round(10*time.Millisecond)
		if !regexp.MustCompile(test.want+"$").MatchString(got) || took != test.timeout {
			t.Errorf("%s: got %s after %v; want %s after %v", name, got, took, test.want, test.timeout)
		}
	}
}

func TestWaiter_does_not_time_out_behind_a_series_of_short_holds(t *testing.T) {
	t.Parallel()
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
	env.RegisterActivityWithOptions(func(context.Context) error { return nil }, activity.RegisterOptions{Name: "act"})
	env.ExecuteWorkflow(func(ctx workflow.Context) error {
		holds := workflow.NewWaitGroup(ctx)
		holds.Go(ctx, func(ctx workflow.Context) {
			for range 4 {
				_ = interceptors.RunLocked(ctx, "acme", func(ctx workflow.Context) error { return workflow.Sleep(ctx, 10*time.Second) })
			}
		})
		_ = workflow.Sleep(ctx, time.Second)
		waiter := workflow.ExecuteActivity(interceptors.WithLock(workflow.WithScheduleToCloseTimeout(ctx, 15*time.Second), "acme"), "act")
		holds.Wait(ctx)
		return waiter.Get(ctx, nil)
	})
	if err := env.GetWorkflowError(); err != nil {
		t.Error(err)
	}
}
