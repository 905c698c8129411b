//go:build integration && nightly

package monitoring

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestRun_exports_the_metrics_and_spans_of_the_plugin_and_the_SDK(t *testing.T) {
	ctx := t.Context()
	var exported telemetrytest.Log
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(&exported, r.Body) }))
	defer collector.Close()
	t.Setenv("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", collector.URL)
	t.Setenv("REDIS_URL", redistest.Start(t).URL())
	server, err := devserver.Start(ctx, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer server.Stop()

	metrics := httptest.NewRecorder()
	err = Run(ctx, server.Addr(), func(c client.Client, plugin *temporalredis.Plugin) error {
		err := runOrder(ctx, c)
		plugin.Handler().ServeHTTP(metrics, httptest.NewRequestWithContext(ctx, http.MethodGet, "/metrics", nil))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	wantAll(t, metrics.Body.String(), "redis_activity_lock_wait_seconds_count 1", "temporal_activity_execution_latency_seconds_count")
	wantAll(t, metrics.Body.String(), "temporal_workflow_completed_total{") // the manual's alert on failed workflows needs this suffix
	wantAll(t, metrics.Body.String(), "go_goroutines", "process_cpu_seconds_total")
	wantAll(t, exported.String(), "RunActivity:charge", "lock.acquire")
}

func wantAll(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("no %s in %q", part, text)
		}
	}
}

func runOrder(ctx context.Context, c client.Client) error {
	w := worker.New(c, "orders", worker.Options{})
	w.RegisterWorkflow(order)
	w.RegisterActivity(charge)
	if err := w.Start(); err != nil {
		return err
	}
	defer w.Stop()
	run, err := c.ExecuteWorkflow(ctx, client.StartWorkflowOptions{TaskQueue: "orders"}, order)
	if err != nil {
		return err
	}
	return run.Get(ctx, nil)
}

func order(ctx workflow.Context) error {
	ctx = workflow.WithStartToCloseTimeout(temporalredis.WithLock(ctx, "customer"), time.Minute)
	return workflow.ExecuteActivity(ctx, charge).Get(ctx, nil)
}

func charge(context.Context) error { return nil }
