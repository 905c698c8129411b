package redishook

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
)

// newClient returns a client without a hook.
func newClient(t *testing.T, server *miniredis.Miniredis) *redis.Client {
	t.Helper()
	client := redis.NewClient(&redis.Options{
		Addr: server.Addr(), DB: 2, ContextTimeoutEnabled: true, MaxRetries: -1,
		DisableIdentity: true, MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// instrument adds the hook, with an observer that does nothing.
func instrument(t *testing.T, client *redis.Client, c telemetry.Config, slow time.Duration) {
	t.Helper()
	if c.Registerer == nil {
		c.Registerer = prometheus.NewRegistry()
	}
	tel, err := telemetry.New(c)
	if err != nil {
		t.Fatal(err)
	}
	Add(client, tel, slow, func(error, rediserr.Class) {})
}

// Thresholds for slow operations.
const (
	noneIsSlow = time.Hour
	allAreSlow = time.Nanosecond
)

// attributeOf returns an attribute of a span as text, or "".
func attributeOf(span sdktrace.ReadOnlySpan, key attribute.Key) string {
	attributes := attribute.NewSet(span.Attributes()...)
	value, found := attributes.Value(key)
	if !found {
		return ""
	}
	return fmt.Sprint(value.AsInterface())
}

func wantAttributes(t *testing.T, span sdktrace.ReadOnlySpan, want map[attribute.Key]string) {
	t.Helper()
	for key, value := range want {
		if got := attributeOf(span, key); got != value {
			t.Errorf("%s: got %s %q; want %q", span.Name(), key, got, value)
		}
	}
}

func TestHook_creates_a_span_per_operation(t *testing.T) {
	t.Parallel()
	server := mini.Start(t)
	spans, provider := telemetrytest.Spans(t)
	client := newClient(t, server)
	instrument(t, client, telemetry.Config{TracerProvider: provider}, noneIsSlow)

	ctx, activity := provider.Tracer("test").Start(t.Context(), "activity")
	defer activity.End()
	_, err := client.TxPipelined(ctx, func(p redis.Pipeliner) error {
		p.Set(ctx, "k", "v", 0)
		p.Incr(ctx, "n")
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := client.Get(ctx, "missing").Err(); !errors.Is(err, redis.Nil) {
		t.Fatalf("got %v; want redis.Nil", err)
	}
	server.SetError("OOM command not allowed when used memory > 'maxmemory'.")
	if err := client.Get(ctx, "k").Err(); err == nil {
		t.Fatal("got no error; want OOM")
	}

	want := []struct{ name, errorCode string }{{name: "MULTI"}, {name: "GET"}, {name: "GET", errorCode: "OOM"}}
	got := slices.DeleteFunc(spans.Ended(), func(span sdktrace.ReadOnlySpan) bool {
		return slices.Contains([]string{"HELLO", "PIPELINE", "AUTH", "CLIENT", "SELECT"}, span.Name()) // of a new connection
	})
	if len(got) != len(want) {
		t.Fatalf("got %d spans; want %v", len(got), want)
	}
	for i, span := range got {
		if span.Name() != want[i].name {
			t.Errorf("got the span %s; want %s", span.Name(), want[i].name)
		}
		if span.Parent().SpanID() != activity.SpanContext().SpanID() || span.SpanKind() != trace.SpanKindClient {
			t.Errorf("%s is not a client span of the activity", span.Name())
		}
		if failed := span.Status().Code == codes.Error; failed != (want[i].errorCode != "") {
			t.Errorf("%s: got the status %v; want an error only for the outage", span.Name(), span.Status())
		}
		wantAttributes(t, span, map[attribute.Key]string{
			"db.system.name":          "redis",
			"db.operation.name":       want[i].name,
			"db.namespace":            "2",
			"server.address":          "127.0.0.1",
			"server.port":             server.Port(),
			"error.type":              want[i].errorCode,
			"db.response.status_code": want[i].errorCode,
		})
	}
}

func TestHook_starts_a_trace_only_for_a_call_of_the_program(t *testing.T) {
	t.Parallel()
	spans, provider := telemetrytest.Spans(t)
	client := newClient(t, mini.Start(t))
	instrument(t, client, telemetry.Config{TracerProvider: provider}, noneIsSlow)
	traced, activity := provider.Tracer("test").Start(t.Context(), "activity")
	defer activity.End()

	client.Ping(t.Context())
	client.Ping(telemetry.OfCall(telemetry.OfPlugin(t.Context())))
	client.Ping(telemetry.OfCall(telemetry.Untraced(traced)))
	client.Get(telemetry.OfCall(t.Context()), "k")
	if got := spans.Ended(); len(got) != 1 || got[0].Name() != "GET" {
		t.Errorf("got %d spans; want only that of GET", len(got))
	}
}

func TestHook_does_not_mark_the_first_call_of_a_script_as_failed(t *testing.T) {
	t.Parallel()
	spans, provider := telemetrytest.Spans(t)
	client := newClient(t, mini.Start(t))
	instrument(t, client, telemetry.Config{TracerProvider: provider}, noneIsSlow)

	redis.NewScript("return 1").EvalSha(telemetry.OfCall(t.Context()), client, nil)
	ended := spans.Ended()
	span := ended[len(ended)-1]
	wantAttributes(t, span, map[attribute.Key]string{"db.response.status_code": "NOSCRIPT", "error.type": ""})
	if span.Status().Code == codes.Error {
		t.Error("the span has the status Error")
	}
}

// The names follow the semantic conventions of OpenTelemetry for Redis.
func TestHook_names_a_pipeline_after_its_common_command(t *testing.T) {
	t.Parallel()
	spans, provider := telemetrytest.Spans(t)
	client := newClient(t, mini.Start(t))
	instrument(t, client, telemetry.Config{TracerProvider: provider}, noneIsSlow)
	for _, test := range []struct {
		send      func(context.Context, func(redis.Pipeliner) error) ([]redis.Cmder, error)
		commands  []string
		name      string
		batchSize string
	}{
		{send: client.Pipelined, commands: []string{"incr"}, name: "INCR"},
		{send: client.TxPipelined, commands: []string{"incr"}, name: "INCR"},
		{send: client.Pipelined, commands: []string{"incr", "incr"}, name: "PIPELINE INCR", batchSize: "2"},
		{send: client.TxPipelined, commands: []string{"incr", "incr", "incr"}, name: "MULTI INCR", batchSize: "3"},
		{send: client.Pipelined, commands: []string{"incr", "get"}, name: "PIPELINE", batchSize: "2"},
		{send: client.TxPipelined, commands: []string{"incr", "get"}, name: "MULTI", batchSize: "2"},
	} {
		_, err := test.send(telemetry.OfCall(t.Context()), func(p redis.Pipeliner) error {
			for _, command := range test.commands {
				p.Do(t.Context(), command, "k")
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}

		ended := spans.Ended()
		span := ended[len(ended)-1]
		if span.Name() != test.name {
			t.Errorf("%v: got the span %q; want %q", test.commands, span.Name(), test.name)
		}
		wantAttributes(t, span, map[attribute.Key]string{"db.operation.name": test.name, "db.operation.batch.size": test.batchSize})
	}
}

func TestHook_measures_commands_and_pipelines(t *testing.T) {
	t.Parallel()
	registry := prometheus.NewRegistry()
	client := newClient(t, mini.Start(t))
	instrument(t, client, telemetry.Config{Registerer: registry}, noneIsSlow)
	_ = client.Do(t.Context(), "invented", "x").Err()
	if err := client.Set(t.Context(), "k", "v", 0).Err(); err != nil {
		t.Fatal(err)
	}
	_ = client.Get(t.Context(), "missing").Err()
	_, err := client.Pipelined(t.Context(), func(p redis.Pipeliner) error {
		p.Get(t.Context(), "missing")
		p.LPush(t.Context(), "k", "x")
		return nil
	})
	if err == nil {
		t.Fatal("got no error; want WRONGTYPE")
	}

	got := countOperations(t, registry)
	for labels, want := range map[string]uint64{"invented denied": 1, "set ok": 1, "get ok": 1, "pipeline permanent": 1} {
		if got[labels] != want {
			t.Errorf("%s: counted %d; want %d of %v", labels, got[labels], want, got)
		}
	}
}

// countOperations returns how many operations were measured, by "op outcome".
func countOperations(t *testing.T, registry *prometheus.Registry) map[string]uint64 {
	t.Helper()
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	got := make(map[string]uint64)
	for _, family := range families {
		if family.GetName() != "redis_operation_duration_seconds" {
			continue
		}
		for _, metric := range family.GetMetric() {
			var labels []string
			for _, label := range metric.GetLabel() {
				labels = append(labels, label.GetValue())
			}
			got[strings.Join(labels, " ")] = metric.GetHistogram().GetSampleCount()
		}
	}
	return got
}

func TestHook_warns_about_slow_operations_only(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		threshold time.Duration
		command   []any
		inOutage  bool
		warns     bool
	}{
		"slow":      {threshold: allAreSlow, command: []any{"get", "C4n4ry"}, warns: true},
		"fast":      {threshold: noneIsSlow, command: []any{"get", "C4n4ry"}},
		"never":     {threshold: -1, command: []any{"get", "C4n4ry"}},
		"blocking":  {threshold: allAreSlow, command: []any{"blpop", "C4n4ry", "0.01"}},
		"an outage": {threshold: allAreSlow, command: []any{"get", "C4n4ry"}, inOutage: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var out telemetrytest.Log
			server := mini.Start(t)
			client := newClient(t, server)
			_ = client.Ping(t.Context()).Err() // connects, so that the handshake is not the first slow operation
			instrument(t, client, telemetry.Config{Logger: slog.New(slog.NewTextHandler(&out, nil))}, test.threshold)
			if test.inOutage {
				server.Close()
			}
			_ = client.Do(t.Context(), test.command...).Err()
			warning := regexp.MustCompile(fmt.Sprintf("level=WARN .*op=%s duration=", test.command[0]))
			if warned := warning.MatchString(out.String()); warned != test.warns {
				t.Fatalf("got the log %q; want a warning: %v", out.String(), test.warns)
			}
			if strings.Contains(out.String(), "C4n4ry") {
				t.Fatalf("the key is in the log: %q", out.String())
			}
		})
	}
}

func TestHook_warns_once_about_many_slow_operations_and_never_about_rejected_ones(t *testing.T) {
	t.Parallel()
	var out telemetrytest.Log
	server := mini.Start(t)
	client := newClient(t, server)
	_ = client.Ping(t.Context()).Err()
	instrument(t, client, telemetry.Config{Logger: slog.New(slog.NewTextHandler(&out, nil))}, allAreSlow)

	server.SetError("NOPERM no permissions")
	_ = client.Get(t.Context(), "k").Err()
	if out.String() != "" {
		t.Errorf("got the log %s for a rejected command; want none", out.String())
	}
	server.SetError("")
	for range 10 {
		_ = client.Get(t.Context(), "k").Err()
	}
	if got := strings.Count(out.String(), "slow Redis operation"); got != 1 {
		t.Errorf("got %d warnings for 10 slow operations; want 1", got)
	}
}

func TestAdd_adds_a_hook_once(t *testing.T) {
	t.Parallel()
	client := newClient(t, mini.Start(t))
	spans, provider := telemetrytest.Spans(t)
	for range 3 {
		instrument(t, client, telemetry.Config{TracerProvider: provider}, noneIsSlow)
	}
	_ = client.Get(telemetry.OfCall(t.Context()), "k").Err()
	n := 0
	for _, span := range spans.Ended() {
		if span.Name() == "GET" {
			n++
		}
	}
	if n != 1 {
		t.Fatalf("one GET made %d spans; want 1", n)
	}
}
