//go:build integration

package e2e

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/contrib/opentelemetry"
	"go.temporal.io/sdk/interceptor"
	sdkworker "go.temporal.io/sdk/worker"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/worker"
)

const treeOfAWorkflow = `request
  (Redis)
  StartWorkflow:callActivities
    RunWorkflow:callActivities
      StartActivity:act
        RunActivity:act
          (Redis)
          lock.wait
          lock.acquire
            (Redis)
          provider.wait
          lock.release
            (Redis)
`

// The workflow has a config, a contended lock and a rejected request.
func TestTraceOfAWorkflow(t *testing.T) {
	t.Parallel()
	for name, has := range map[string]struct{ option, interceptor bool }{
		"the option":                           {option: true},
		"the global provider":                  {interceptor: true},
		"the option and a tracing interceptor": {option: true, interceptor: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			spans, provider := telemetrytest.Spans(t)
			options := []option{withoutNearCache}
			if has.option {
				options = append(options, tracedBy(provider))
			} else {
				otel.SetTracerProvider(provider) // other tests only add traces of their own to it
				t.Cleanup(func() { otel.SetTracerProvider(noop.NewTracerProvider()) })
			}
			plugin := newPlugin(t, redistest.Shared(t).URL(), options...)
			o := client.Options{Plugins: []client.Plugin{plugin}}
			if has.interceptor {
				tracing, err := opentelemetry.NewTracingInterceptor(opentelemetry.TracerOptions{Tracer: provider.Tracer("program")})
				must(t, err)
				o.Interceptors = []interceptor.ClientInterceptor{tracing}
			}
			s := dialSetup(t, o)
			s.plugin = plugin
			s.wantTraceOfAWorkflow(t, spans, provider)
		})
	}
}

func (s *setup) wantTraceOfAWorkflow(t *testing.T, spans *tracetest.SpanRecorder, provider trace.TracerProvider) {
	t.Helper()
	ctx := testContext(t)
	const wait = time.Second // for the lock, and again for the provider
	s.serve(t, sdkworker.Options{}, rejectedOnce(t, wait))
	lock := newID()
	lease := s.hold(ctx, t, lock)

	traced, root := provider.Tracer("program").Start(ctx, "request")
	run := s.start(traced, t, callActivities, calls{Options: attempts(1), Config: s.saveAnyConfig(traced, t), Lock: lock})
	testinfra.EventuallyContext(ctx, t, "the activity waits", func() bool { return s.hasMetric(t, "redis_lock_contention_total 1") })
	<-time.After(wait)
	must(t, lease.Release(ctx))
	must(t, run.Get(ctx, nil))
	must(t, s.plugin.Flush(ctx))
	root.End()

	all := slices.DeleteFunc(spans.Ended(), func(span sdktrace.ReadOnlySpan) bool {
		return span.SpanContext().TraceID() != root.SpanContext().TraceID()
	})
	if _, cold := devserver.StickyCacheSize(); cold {
		all = withoutReplays(all)
	}
	if got := treeBelow(all, trace.SpanID{}, ""); got != treeOfAWorkflow {
		t.Errorf("got\n%swant\n%s", got, treeOfAWorkflow)
	}
	if len(spansNamed(all, "events.publish")) == 0 {
		t.Error("the trace has no events.publish")
	}
	wantCovered(t, timeCovered(spansNamed(all, "lock.wait", "provider.wait")), 2*wait)
	for _, span := range all {
		if text := fmt.Sprint(span.Attributes(), span.Events(), span.Status()); strings.Contains(text, lock) {
			t.Errorf("%s has the name of the lock: %s", span.Name(), text)
		}
	}
}

func tracedBy(provider trace.TracerProvider) option {
	return func(o *worker.Options) { o.TracerProvider = provider }
}

// rejectedOnce returns an activity that calls an API, which rejects its first request.
func rejectedOnce(t *testing.T, retryAfter time.Duration) func(context.Context) error {
	t.Helper()
	var requests atomic.Int32
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1) == 1 {
			w.Header().Set("Retry-After", fmt.Sprint(retryAfter.Seconds()))
			w.WriteHeader(http.StatusTooManyRequests)
		}
	}))
	t.Cleanup(api.Close)
	return func(ctx context.Context) error {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, api.URL, http.NoBody)
		if err != nil {
			return err
		}
		response, err := new(temporalredis.Transport).RoundTrip(request)
		if err != nil {
			return err
		}
		return response.Body.Close()
	}
}

// withoutReplays leaves out the empty span that the SDK adds for each replay of a workflow.
func withoutReplays(all []sdktrace.ReadOnlySpan) []sdktrace.ReadOnlySpan {
	return slices.DeleteFunc(slices.Clone(all), func(span sdktrace.ReadOnlySpan) bool {
		return strings.HasPrefix(span.Name(), "RunWorkflow:") && treeBelow(all, span.SpanContext().SpanID(), "") == ""
	})
}

// treeBelow draws the descendants of a span in the order of their starts. It leaves out what differs between runs:
// which events share a round trip, and the commands that open a connection or load a script.
func treeBelow(all []sdktrace.ReadOnlySpan, parent trace.SpanID, indent string) string {
	commands := indent + "(Redis)\n"
	var parts []string
	for _, span := range byStart(all) {
		switch {
		case span.Parent().SpanID() != parent, span.Name() == "events.publish":
		case slices.Contains(span.Attributes(), attribute.String("db.system.name", "redis")):
			parts = append(parts, commands)
		default:
			parts = append(parts, indent+span.Name()+"\n"+treeBelow(all, span.SpanContext().SpanID(), indent+"  "))
		}
	}
	return strings.Join(slices.CompactFunc(parts, func(a, b string) bool { return a == commands && b == commands }), "")
}

func byStart(spans []sdktrace.ReadOnlySpan) []sdktrace.ReadOnlySpan {
	return slices.SortedFunc(slices.Values(spans), func(a, b sdktrace.ReadOnlySpan) int { return a.StartTime().Compare(b.StartTime()) })
}

func spansNamed(all []sdktrace.ReadOnlySpan, names ...string) []sdktrace.ReadOnlySpan {
	return slices.DeleteFunc(slices.Clone(all), func(span sdktrace.ReadOnlySpan) bool { return !slices.Contains(names, span.Name()) })
}

// timeCovered returns the time during which at least one of the spans lasted.
func timeCovered(spans []sdktrace.ReadOnlySpan) (covered time.Duration) {
	var until time.Time
	for _, span := range byStart(spans) {
		if span.EndTime().After(until) {
			covered += min(span.EndTime().Sub(span.StartTime()), span.EndTime().Sub(until))
			until = span.EndTime()
		}
	}
	return covered
}

func wantCovered(t *testing.T, covered, waited time.Duration) {
	t.Helper()
	t.Logf("spans cover %v of waits of %v", covered, waited)
	if covered < waited*9/10 {
		t.Error("want at least 90 %")
	}
}
