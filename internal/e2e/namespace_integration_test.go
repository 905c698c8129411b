//go:build integration

package e2e

import (
	"context"
	"log/slog"
	"testing"

	"github.com/redis/go-redis/v9"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/worker"
)

func TestWorkerWithTheWrongTemporalNamespaceLeavesRedisWorkToOthers(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	server, log, s := redistest.Shared(t), new(telemetrytest.Log), newPlainSetup(t)
	serve := func(namespace string) sdkworker.Worker {
		plugin := newPlugin(t, server.URL(), requeueingAfter(brief), func(o *worker.Options) {
			o.TemporalNamespace, o.Logger = namespace, slog.New(slog.NewTextHandler(log, nil))
		})
		return s.serveHolds(t, sdkworker.Options{Plugins: []sdkworker.Plugin{plugin}}, func(ctx context.Context) error {
			if activity.GetInfo(ctx).ActivityID == "session" {
				_, err := activities.Session(ctx)
				return err
			}
			return activities.Progress(ctx, "half")
		})
	}
	wrong := serve("another")
	withSession := attempts(unlimited)
	withSession.ActivityID = "session"
	plain := s.start(ctx, t, callActivities, calls{Options: attempts(withSpare)})
	waiting := []client.WorkflowRun{
		s.start(ctx, t, callActivities, calls{Options: attempts(1), Lock: s.queue}),
		s.start(ctx, t, callActivities, calls{Options: withSession}),
		s.start(ctx, t, holdSteps, holding{Name: s.queue}),
	}
	must(t, plain.Get(ctx, nil))
	for _, run := range waiting {
		s.untilPending(ctx, t, run, "the activity is tried again", func(a *pendingActivity) bool { return a.GetAttempt() > 1 })
	}

	serve("default")
	for _, run := range waiting {
		must(t, run.Get(ctx, nil))
	}
	wrong.Stop()
	if got := logLines(log, "TemporalNamespace"); len(got) != 1 {
		t.Errorf("got %q; want one line that names the option", got)
	}
	options, err := redis.ParseURL(server.URL())
	must(t, err)
	raw := redis.NewClient(options)
	t.Cleanup(func() { _ = raw.Close() })
	if keys, err := raw.Keys(ctx, "*"+plain.GetID()+"*").Result(); err != nil || len(keys) > 0 {
		t.Errorf("got the keys %q and %v; want none of the plain workflow", keys, err)
	}
}

func TestPluginOnlyOnAWorkerTakesTheNamespaceOfThatWorker(t *testing.T) {
	t.Parallel()
	ctx, s := testContext(t), newPlainSetup(t)
	plugin := newPlugin(t, redistest.Shared(t).URL(), func(o *worker.Options) {
		o.Environment = func(name string) (string, bool) {
			return map[string]string{"TEMPORAL_NAMESPACE": "another"}[name], true
		}
	})
	s.serveHolds(t, sdkworker.Options{Plugins: []sdkworker.Plugin{plugin}}, succeed)
	_, options, err := plugin.Redis(ctx)
	if err != nil || options.Namespace != "temporal-redis:default" {
		t.Fatalf("got the prefix %q and %v; want that of the worker", options.Namespace, err)
	}
	must(t, s.start(ctx, t, holdSteps, holding{Name: s.queue}).Get(ctx, nil))
}
