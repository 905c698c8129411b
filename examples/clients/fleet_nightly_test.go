//go:build integration && nightly

package clients

import (
	"context"
	"crypto/rand"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	sdklog "go.temporal.io/sdk/log"
	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

var must = testinfra.Must

// runOnWorkers runs so many activities on each of some workers, which have a plugin each. The activities are numbered,
// and have one attempt.
func runOnWorkers(t *testing.T, workers, each int, code func(ctx context.Context, number int) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	address, stop, err := devserver.Shared(ctx)
	must(t, err)
	t.Cleanup(stop)
	redisURL, quiet := redistest.Start(t).URL(), slog.New(slog.DiscardHandler)

	var started atomic.Int32
	var runs []client.WorkflowRun
	for range workers {
		o := temporalredis.Options{Logger: quiet, Registerer: prometheus.NewRegistry()}
		o.Redis.URL = redisURL
		plugin, err := temporalredis.NewPlugin(o)
		must(t, err)
		t.Cleanup(func() { must(t, plugin.Close(context.WithoutCancel(ctx))) })
		c, err := client.Dial(client.Options{HostPort: address, Plugins: []client.Plugin{plugin}, Logger: sdklog.NewStructuredLogger(quiet)})
		must(t, err)
		t.Cleanup(c.Close)

		queue := rand.Text()
		w := worker.New(c, queue, worker.Options{DeadlockDetectionTimeout: 10 * time.Second})
		w.RegisterWorkflow(fanOut)
		numbered := func(ctx context.Context) error { return code(ctx, int(started.Add(1))-1) }
		w.RegisterActivityWithOptions(numbered, activity.RegisterOptions{Name: "call"})
		must(t, w.Start())
		t.Cleanup(w.Stop)
		run, err := c.ExecuteWorkflow(ctx, client.StartWorkflowOptions{TaskQueue: queue}, fanOut, each)
		must(t, err)
		runs = append(runs, run)
	}
	for _, run := range runs {
		must(t, run.Get(ctx, nil))
	}
}

func fanOut(ctx workflow.Context, n int) error {
	ctx = workflow.WithRetryPolicy(workflow.WithStartToCloseTimeout(ctx, 2*time.Minute), temporal.RetryPolicy{MaximumAttempts: 1})
	var calls []workflow.Future
	for range n {
		calls = append(calls, workflow.ExecuteActivity(ctx, "call"))
	}
	for _, call := range calls {
		if err := call.Get(ctx, nil); err != nil {
			return err
		}
	}
	return nil
}
