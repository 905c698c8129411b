//go:build integration

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"
	"go.opentelemetry.io/otel/attribute"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// The spans of Temporal and Redis share one trace, which contains no part of a config, a
// password or a key.
func TestTraceIncludesRedisAndNoValues(t *testing.T) {
	t.Parallel()
	const canary = "canary-93ab51"
	ctx := testContext(t)
	exporter := tracetest.NewInMemoryExporter()
	provider := sdktrace.NewTracerProvider(sdktrace.WithSyncer(exporter))
	server := redistest.Start(t, redistest.WithPassword(canary))
	s := newSetup(t, server.URL(), withoutNearCache, func(o *worker.Options) {
		o.TracerProvider = provider
		o.Redis.Password = canary
	})
	s.servePipeline(t, read)

	ctx, root := provider.Tracer("test").Start(ctx, "root")
	ref := s.save(ctx, t, redisstate.Entry{ID: "e2e/" + canary, Value: stepConfig{canary}})[0]
	must(t, s.run(ctx, t, pipeline, []redisstate.Ref{ref, ref, ref}))
	root.End()

	spans := exporter.GetSpans()
	for _, span := range spans {
		text := fmt.Sprint(span.Name, span.Attributes, span.Events, span.Status)
		if strings.Contains(text, canary) {
			t.Errorf("span %s contains the canary: %s", span.Name, text)
		}
	}
	ofActivities, ofRedis := countSpans(spans, root.SpanContext().TraceID())
	if ofActivities < 4 || ofRedis == 0 {
		t.Errorf("got %d activity spans with %d Redis spans in the root's trace; want at least 4 and 1", ofActivities, ofRedis)
	}

	// The server must need the password, or the check above proves nothing.
	anonymous := redis.NewClient(&redis.Options{Addr: server.Addr()})
	defer anonymous.Close()
	if err := anonymous.Ping(ctx).Err(); err == nil {
		t.Error("the server asks for no password")
	}
}

// countSpans counts the spans of activities in a trace, and those of Redis below the activity "read".
func countSpans(spans tracetest.SpanStubs, id trace.TraceID) (ofActivities, ofRedis int) {
	names := map[trace.SpanID]string{}
	for _, span := range spans {
		names[span.SpanContext.SpanID()] = span.Name
	}
	for _, span := range spans {
		if span.SpanContext.TraceID() != id {
			continue
		}
		if strings.HasPrefix(span.Name, "RunActivity:") {
			ofActivities++
		}
		isRedis := slices.Contains(span.Attributes, attribute.String("db.system.name", "redis"))
		parent := names[span.Parent.SpanID()]
		if isRedis && strings.HasPrefix(parent, "RunActivity:read") {
			ofRedis++
		}
	}
	return ofActivities, ofRedis
}
