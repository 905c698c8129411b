//go:build nightly

package browser

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/log"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

func startWorker(t *testing.T, redis *redistest.Server, address string) (*worker.Plugin, client.Client) {
	t.Helper()
	quiet := slog.New(slog.DiscardHandler)
	plugin, err := worker.NewPlugin(worker.Options{
		Redis:       redisstate.Options{URL: redis.URL()},
		Environment: func(string) (string, bool) { return "", false },
		LockKey:     func(activity.Info) (string, error) { return "till", nil },
		Registerer:  prometheus.NewRegistry(), Logger: quiet,
	})
	if err != nil {
		t.Fatal(err)
	}
	c, err := client.Dial(client.Options{
		HostPort: address, Plugins: []client.Plugin{plugin}, Logger: log.NewStructuredLogger(quiet), ConnectionOptions: devserver.Connection(),
	})
	if err != nil {
		t.Fatal(err)
	}
	w := sdkworker.New(c, t.Name(), sdkworker.Options{})
	register(w)
	registerBroken(w)
	if err := w.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		w.Stop()
		c.Close()
		_ = plugin.Close(context.Background())
	})
	return plugin, c
}

func register(w sdkworker.Worker) {
	ok := func(context.Context) error { return nil }
	for name, do := range map[string]func(context.Context) error{
		"charge card": ok,
		"ship":        ok,
		"late":        heartbeatUntilCanceled,
		"abandoned":   heartbeatUntilCanceled,
		"check stock": func(ctx context.Context) error {
			if activity.GetInfo(ctx).Attempt == 1 {
				return errors.New("the shelf <b>is</b> locked")
			}
			return nil
		},
		"step": func(_ context.Context) error {
			<-time.After(250 * time.Millisecond) // at low load: the browser has drawn one step before the next begins
			return nil
		},
	} {
		w.RegisterActivityWithOptions(do, activity.RegisterOptions{Name: name})
	}
	w.RegisterWorkflow(order)
	w.RegisterWorkflow(contract)
	w.RegisterWorkflow(approval)
	w.RegisterWorkflow(parentOfUnserved)
	w.RegisterWorkflow(unserved)
}

// order is a workflow with a task for each status. It waits for a signal before each further step.
func order(ctx workflow.Context) error {
	options := workflow.ActivityOptions{
		StartToCloseTimeout: time.Minute, RetryPolicy: &temporal.RetryPolicy{InitialInterval: time.Second, MaximumAttempts: 2},
	}
	run := func(ctx workflow.Context, name string) workflow.Future { return workflow.ExecuteActivity(ctx, name) }
	next := workflow.GetSignalChannel(ctx, "next")
	ctx = workflow.WithActivityOptions(ctx, options)
	critical := interceptors.WithPolicy(ctx, interceptors.Critical)

	options.StartToCloseTimeout = 300 * time.Millisecond
	options.RetryPolicy = &temporal.RetryPolicy{MaximumAttempts: 1}
	late := run(workflow.WithActivityOptions(ctx, options), "late")
	flaky := run(ctx, "check stock")
	charge := run(critical, "charge card")
	canceled, cancel := workflow.WithCancel(ctx)
	abandoned := run(canceled, "abandoned")
	if err := errors.Join(charge.Get(ctx, nil), flaky.Get(ctx, nil)); err != nil {
		return err
	}
	cancel()
	_ = late.Get(ctx, nil)      // it times out
	_ = abandoned.Get(ctx, nil) // it is canceled

	next.Receive(ctx, nil) // the test has paused Redis by now
	if err := run(critical, "ship").Get(ctx, nil); err != nil {
		return err
	}
	next.Receive(ctx, nil)
	for range steps {
		if err := run(ctx, "step").Get(ctx, nil); err != nil {
			return err
		}
	}
	return nil
}

// steps is the number of activities whose RUNNING and SUCCESS the test times.
const steps = 100

func heartbeatUntilCanceled(ctx context.Context) error {
	ticker := time.NewTicker(100 * time.Millisecond)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			activity.RecordHeartbeat(ctx)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// parentOfUnserved has a child whose activity no worker takes.
func parentOfUnserved(ctx workflow.Context) error {
	ctx = workflow.WithChildOptions(ctx, workflow.ChildWorkflowOptions{WorkflowID: "shipment-1"})
	return workflow.ExecuteChildWorkflow(ctx, unserved).Get(ctx, nil)
}

func unserved(ctx workflow.Context) error {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{TaskQueue: "shipping", StartToCloseTimeout: time.Minute})
	return workflow.ExecuteActivity(ctx, "ship").Get(ctx, nil)
}
