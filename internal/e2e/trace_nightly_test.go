//go:build integration && nightly

package e2e

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// Nothing here has a parent span, because the plugin is not on the client, and so adds no tracing interceptor.
func TestTracesStartOnlyForCallsOfTheProgram(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	spans, provider := telemetrytest.Spans(t)
	plugin := newPlugin(t, redistest.Start(t).URL(), tracedBy(provider), func(o *worker.Options) {
		o.TemporalNamespace = client.DefaultNamespace
		o.ExternalPayloads.MinBytes = 1 << 10
		o.LockTTL = 3 * time.Second
	})
	s := dialSetup(t, client.Options{ExternalStorage: plugin.ExternalStorage()})
	s.plugin = plugin
	publisher, err := plugin.Publisher(ctx)
	must(t, err)
	counters, err := plugin.Counters(ctx)
	must(t, err)

	ref := s.save(ctx, t, redisstate.Entry{ID: "any", Value: "any", TTL: 10 * time.Second})[0] // reads soon extend it
	must(t, s.hold(ctx, t, "own").Release(ctx))
	_, err = publisher.Append(ctx, notifier.Event{WorkflowID: "own", Status: notifier.StatusRunning})
	must(t, err)
	want := []string{"SET", "lock.acquire", "lock.release", "events.publish"}

	usesEverything := func(ctx workflow.Context, _ string) error {
		return temporalredis.RunLocked(ctx, "hold", func(ctx workflow.Context) error {
			return callActivities(temporalredis.WithLimit(ctx, "limit", 2), calls{N: 5, Options: attempts(1), Config: ref, Lock: "lock"})
		})
	}
	s.startWorker(t, sdkworker.Options{Plugins: []sdkworker.Plugin{plugin}}, func(r sdkworker.Registry) {
		r.RegisterWorkflowWithOptions(usesEverything, workflow.RegisterOptions{Name: "everything"})
		register(r, "act", sleepingFor(1200*time.Millisecond)) // its lock is renewed
	})
	for range 2 {
		must(t, s.run(ctx, t, "everything", strings.Repeat("large", 1000)))
	}
	testutil.CollectAndCount(counters.Collector())
	must(t, plugin.Flush(ctx))

	if got := rootNames(spans.Ended()); !slices.Equal(got, want) {
		t.Errorf("got the traces %v; want %v", got, want)
	}
}

func TestTraceOfAnIdleWorkerIsEmpty(t *testing.T) {
	t.Parallel()
	spans, provider := telemetrytest.Spans(t)
	queue := newID()
	s := newSetup(t, redistest.Shared(t).URL(), tracedBy(provider), func(o *worker.Options) {
		o.QueueLimits = map[string]worker.Limit{queue: {Concurrency: 5}}
	})
	s.queue = queue
	s.serve(t, sdkworker.Options{}, succeed)
	<-time.After(10 * time.Second)
	must(t, s.run(testContext(t), t, callActivities, calls{Options: attempts(1)}))
	if got := rootNames(spans.Ended()); !slices.Equal(got, []string{"StartWorkflow:callActivities"}) {
		t.Errorf("got the traces %v; want only that of the workflow", got)
	}
}

func rootNames(spans []sdktrace.ReadOnlySpan) (names []string) {
	for _, span := range spans {
		if !span.Parent().IsValid() {
			names = append(names, span.Name())
		}
	}
	return names
}

func sleepingFor(d time.Duration) func(context.Context) error {
	return func(context.Context) error {
		<-time.After(d)
		return nil
	}
}

// The line is so long that its end is requeued, and waits in Temporal.
func TestTraceCoversTheWaitsOfALongLine(t *testing.T) {
	t.Parallel()
	for name, with := range map[string]func(workflow.Context, string) workflow.Context{
		"lock.wait":  temporalredis.WithLock,
		"limit.wait": func(ctx workflow.Context, name string) workflow.Context { return temporalredis.WithLimit(ctx, name, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			spans, provider := telemetrytest.Spans(t)
			s := newSetup(t, redistest.Shared(t).URL(), tracedBy(provider))
			var waited atomic.Int64
			s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
				r.RegisterWorkflowWithOptions(func(ctx workflow.Context) error {
					return callActivities(with(ctx, s.queue), calls{N: 25, Options: attempts(1)})
				}, workflow.RegisterOptions{Name: "line"})
				register(r, "act", func(ctx context.Context) error {
					waited.Add(int64(time.Since(activity.GetInfo(ctx).ScheduledTime)))
					<-time.After(2 * time.Second)
					return nil
				})
			})
			must(t, s.run(testContext(t), t, "line"))

			all := spans.Ended()
			var covered time.Duration
			for _, waits := range waitsByActivity(all, name, "requeue.wait") {
				covered += timeCovered(waits)
			}
			wantCovered(t, covered, time.Duration(waited.Load()))
			tries, waits, requeued := len(spansNamed(all, "RunActivity:act")), len(spansNamed(all, name)), len(spansNamed(all, "requeue.wait"))
			t.Logf("%d spans, with %d attempts, %d waits and %d requeued activities", len(all), tries, waits, requeued)
			if waits > tries || requeued == 0 {
				t.Error("want at most one wait for each attempt, and requeues")
			}
		})
	}
}

// waitsByActivity groups the spans with these names by the parent of their attempts.
func waitsByActivity(all []sdktrace.ReadOnlySpan, names ...string) map[trace.SpanID][]sdktrace.ReadOnlySpan {
	parents := map[trace.SpanID]trace.SpanID{}
	for _, span := range all {
		parents[span.SpanContext().SpanID()] = span.Parent().SpanID()
	}
	waits := map[trace.SpanID][]sdktrace.ReadOnlySpan{}
	for _, span := range spansNamed(all, names...) {
		call := parents[span.Parent().SpanID()]
		waits[call] = append(waits[call], span)
	}
	return waits
}

func TestTraceHasOneSpanForAWaitForRedis(t *testing.T) {
	t.Parallel()
	for name, policy := range map[string]interceptors.Policy{"before the code": needsRedis, "in the code": {}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			spans, provider := telemetrytest.Spans(t)
			server := redistest.Start(t)
			s := newSetup(t, server.URL(), tracedBy(provider))
			s.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
				if policy == needsRedis {
					return nil
				}
				_, err := temporalredis.SaveConfigs(ctx, redisstate.Entry{ID: "any", Value: "any"})
				return err
			})
			server.Kill()
			s.untilNotReady(ctx, t)

			const outage = 3 * time.Second
			run := s.start(ctx, t, callActivities, calls{Options: attempts(1), Policy: policy})
			s.untilWaiting(ctx, t, 1)
			<-time.After(outage)
			server.MustRestart(t)
			must(t, run.Get(ctx, nil))

			waits := spansNamed(spans.Ended(), "redis.wait")
			if len(waits) != 1 {
				t.Errorf("got %d spans; want one", len(waits))
			}
			wantCovered(t, timeCovered(waits), outage)
		})
	}
}
