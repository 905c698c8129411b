package testsuite_test

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/converter"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/testsuite"
	"github.com/compozy/temporal-redis/worker"
)

func TestOptions_reach_an_activity_and_its_events(t *testing.T) {
	t.Parallel()
	type tenantKey struct{}
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{
		Worker: sdkworker.Options{BackgroundActivityContext: context.WithValue(t.Context(), tenantKey{}, "acme")},
		Plugin: worker.Options{
			WorkflowID: func(string) string { return "mapped" },
			Policies:   map[string]interceptors.Policy{"act": {Lock: interceptors.On, LockKey: "tenant"}},
			LockKeys: map[string]func(activity.Info) ([]string, error){
				"tenant": func(activity.Info) ([]string, error) { return []string{"acme"}, nil },
			},
		},
	})
	env.RegisterActivityWithOptions(func(ctx context.Context) error {
		if leases := locking.AllFromContext(ctx); len(leases) != 1 || leases[0].Resource() != "acme" {
			t.Errorf("got the leases %v; want that of LockKeys", leases)
		}
		if ctx.Value(tenantKey{}) == nil {
			t.Error("the activity lacks the context of Options.Worker")
		}
		return nil
	}, activity.RegisterOptions{Name: "act"})
	env.ExecuteWorkflow(func(ctx workflow.Context) error {
		return workflow.ExecuteActivity(workflow.WithStartToCloseTimeout(ctx, time.Minute), "act").Get(ctx, nil)
	})
	testinfra.Must(t, env.GetWorkflowError())

	testinfra.Must(t, env.Plugin().Flush(t.Context()))
	hub, err := env.Plugin().Subscriber(t.Context())
	testinfra.Must(t, err)
	for id, want := range map[string]bool{"mapped": true, "default-test-workflow-id": false} {
		if events, err := hub.States(t.Context(), id); err != nil || (len(events) > 0) != want {
			t.Errorf("%s has %d events, %v; want all under the mapped id", id, len(events), err)
		}
	}
}

// firstErrorInOutage starts activities that need a stopped Redis, for 10 s at most, until an attempt returns.
func firstErrorInOutage(t *testing.T, o worker.Options) (first error) {
	t.Helper()
	o.Logger = slog.New(slog.DiscardHandler)
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{Plugin: o})
	env.RegisterActivityWithOptions(func(context.Context) error { return nil }, activity.RegisterOptions{Name: "act"})
	env.SetOnActivityCompletedListener(func(_ *activity.Info, _ converter.EncodedValue, err error) {
		if first == nil {
			first = err
		}
	})
	env.SetTestTimeout(time.Minute)
	env.ExecuteWorkflow(func(ctx workflow.Context) error {
		env.StopRedis()
		defer env.StartRedis()
		ctx = workflow.WithActivityOptions(interceptors.WithLimit(ctx, "a", 100), workflow.ActivityOptions{
			StartToCloseTimeout: time.Hour, RetryPolicy: &temporal.RetryPolicy{MaximumAttempts: 1},
		})
		for i := 0; i < 100 && first == nil; i++ {
			workflow.ExecuteActivity(ctx, "act")
			if err := workflow.Sleep(ctx, 100*time.Millisecond); err != nil {
				return err
			}
		}
		return nil
	})
	testinfra.Must(t, env.GetWorkflowError())
	return first
}

func TestPause_options_end_the_wait_of_an_attempt(t *testing.T) {
	t.Parallel()
	const retryDelay = time.Hour
	for option, test := range map[string]struct {
		pause      interceptors.Pause
		isRequeued bool
	}{
		"Hold":      {pause: interceptors.Pause{Hold: interceptors.Off}, isRequeued: true},
		"HoldFor":   {pause: interceptors.Pause{HoldFor: 10 * time.Millisecond}, isRequeued: true},
		"HoldSlots": {pause: interceptors.Pause{Hold: interceptors.On, HoldSlots: 1}, isRequeued: true},
		"Retry":     {pause: interceptors.Pause{Hold: interceptors.Off, Retry: interceptors.Off}},
	} {
		t.Run(option, func(t *testing.T) {
			t.Parallel()
			err := firstErrorInOutage(t, worker.Options{Pause: test.pause, RetryDelay: retryDelay})
			failure, ok := errors.AsType[*temporal.ApplicationError](err)
			if !ok || (failure.NextRetryDelay() >= retryDelay/2) != test.isRequeued {
				t.Errorf("got %v; want an error, and a requeue after RetryDelay: %t", err, test.isRequeued)
			}
		})
	}
}
