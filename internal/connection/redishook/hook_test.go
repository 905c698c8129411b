package redishook

import (
	"context"
	"errors"
	"log/slog"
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

func newTelemetry(t *testing.T, c telemetry.Config) *telemetry.Telemetry {
	t.Helper()
	if c.Registerer == nil {
		c.Registerer = prometheus.NewRegistry()
	}
	tel, err := telemetry.New(c)
	if err != nil {
		t.Fatal(err)
	}
	return tel
}

func ignore(error, rediserr.Class) {}

func TestHook_makes_a_span_per_operation(t *testing.T) {
	t.Parallel()
	server := mini.Start(t)
	spans, provider := telemetrytest.Spans(t)
	client := newClient(t, server)
	Add(client, newTelemetry(t, telemetry.Config{TracerProvider: provider}), time.Hour, ignore)
	ctx, parent := provider.Tracer("test").Start(t.Context(), "activity")
	if _, err := client.TxPipelined(ctx, func(p redis.Pipeliner) error {
		p.Set(ctx, "k", "v", 0)
		p.Incr(ctx, "n")
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if err := client.Get(ctx, "missing").Err(); !errors.Is(err, redis.Nil) {
		t.Fatalf("found what is not there: %v", err)
	}
	server.SetError("OOM command not allowed when used memory > 'maxmemory'.")
	if err := client.Get(ctx, "k").Err(); err == nil {
		t.Fatal("no error")
	}
	parent.End()
	var names []string
	for _, span := range spans.Ended() {
		if span.Name() == "activity" || slices.Contains([]string{"HELLO", "PIPELINE", "AUTH", "CLIENT", "SELECT"}, span.Name()) {
			continue // those are of the new connection
		}
		names = append(names, span.Name())
		if span.Parent().SpanID() != parent.SpanContext().SpanID() || span.SpanKind() != trace.SpanKindClient {
			t.Errorf("%s is not a client span of the activity", span.Name())
		}
		attrs := attribute.NewSet(span.Attributes()...)
		for key, want := range map[attribute.Key]string{
			"db.system.name": "redis", "db.operation.name": span.Name(), "server.address": "127.0.0.1", "db.namespace": "2",
		} {
			if got, _ := attrs.Value(key); got.AsString() != want {
				t.Errorf("%s: %s is %q; want %q", span.Name(), key, got.AsString(), want)
			}
		}
		if _, ok := attrs.Value("server.port"); !ok {
			t.Errorf("%s has no server.port", span.Name())
		}
		failed := span.Status().Code == codes.Error
		for _, key := range []attribute.Key{"error.type", "db.response.status_code"} {
			if code, _ := attrs.Value(key); failed != (code.AsString() == "OOM") {
				t.Errorf("%s failed: %v, %s is %q", span.Name(), failed, key, code.AsString())
			}
		}
	}
	if want := []string{"MULTI", "GET", "GET"}; !slices.Equal(names, want) {
		t.Fatalf("the spans are %v; want %v", names, want)
	}
	if last := spans.Ended()[len(spans.Ended())-2]; last.Status().Code != codes.Error {
		t.Errorf("the outage is not in the last span: %v", last.Status())
	}
}

// The names follow the semantic conventions of OpenTelemetry for Redis.
func TestHook_names_a_pipeline_after_its_common_command(t *testing.T) {
	t.Parallel()
	spans, provider := telemetrytest.Spans(t)
	client := newClient(t, mini.Start(t))
	Add(client, newTelemetry(t, telemetry.Config{TracerProvider: provider}), time.Hour, ignore)
	type batch func(context.Context, func(redis.Pipeliner) error) ([]redis.Cmder, error)
	for _, test := range []struct {
		send     batch
		commands []string
		name     string
		size     int64 // 0: none
	}{
		{client.Pipelined, []string{"incr"}, "INCR", 0},
		{client.TxPipelined, []string{"incr"}, "INCR", 0},
		{client.Pipelined, []string{"incr", "incr"}, "PIPELINE INCR", 2},
		{client.TxPipelined, []string{"incr", "incr", "incr"}, "MULTI INCR", 3},
		{client.Pipelined, []string{"incr", "get"}, "PIPELINE", 2},
		{client.TxPipelined, []string{"incr", "get"}, "MULTI", 2},
	} {
		if _, err := test.send(t.Context(), func(p redis.Pipeliner) error {
			for _, command := range test.commands {
				p.Do(t.Context(), command, "k")
			}
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		ended := spans.Ended()
		last := ended[len(ended)-1]
		attrs := attribute.NewSet(last.Attributes()...)
		name, _ := attrs.Value("db.operation.name")
		size, sized := attrs.Value("db.operation.batch.size")
		if last.Name() != test.name || name.AsString() != test.name || sized != (test.size > 0) || size.AsInt64() != test.size {
			t.Errorf("%v is %q, operation %q, batch size %v; want %q, %d", test.commands, last.Name(), name.AsString(), size.AsInt64(), test.name, test.size)
		}
	}
}

func TestHook_measures_commands_and_pipelines(t *testing.T) {
	t.Parallel()
	registry := prometheus.NewRegistry()
	client := newClient(t, mini.Start(t))
	Add(client, newTelemetry(t, telemetry.Config{Registerer: registry}), time.Hour, ignore)
	_ = client.Do(t.Context(), "invented", "x").Err()
	if err := client.Set(t.Context(), "k", "v", 0).Err(); err != nil {
		t.Fatal(err)
	}
	_ = client.Get(t.Context(), "missing").Err()
	if _, err := client.Pipelined(t.Context(), func(p redis.Pipeliner) error {
		p.Get(t.Context(), "missing")
		p.LPush(t.Context(), "k", "x")
		return nil
	}); err == nil {
		t.Fatal("no error")
	}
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
	for labels, want := range map[string]uint64{"invented denied": 1, "set ok": 1, "get ok": 1, "pipeline permanent": 1} {
		if got[labels] != want {
			t.Errorf("%s: counted %d; want %d of %v", labels, got[labels], want, got)
		}
	}
}

func TestHook_warns_about_slow_operations_only(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		threshold time.Duration
		command   []any
		away      bool
		warns     bool
	}{
		"slow":      {threshold: time.Nanosecond, command: []any{"get", "C4n4ry"}, warns: true},
		"fast":      {threshold: time.Hour, command: []any{"get", "C4n4ry"}},
		"never":     {threshold: -1, command: []any{"get", "C4n4ry"}},
		"blocking":  {threshold: time.Nanosecond, command: []any{"blpop", "C4n4ry", "0.01"}},
		"an outage": {threshold: time.Nanosecond, command: []any{"get", "C4n4ry"}, away: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var out telemetrytest.Log
			server := mini.Start(t)
			client := newClient(t, server)
			_ = client.Ping(t.Context()).Err() // connects, so that the handshake is not the first slow operation
			Add(client, newTelemetry(t, telemetry.Config{Logger: slog.New(slog.NewTextHandler(&out, nil))}), test.threshold, ignore)
			if test.away {
				server.Close()
			}
			_ = client.Do(t.Context(), test.command...).Err()
			line := ""
			for l := range strings.SplitSeq(out.String(), "\n") {
				if strings.Contains(l, "op="+test.command[0].(string)) {
					line = l
				}
			}
			if warned := strings.Contains(line, "level=WARN") && strings.Contains(line, "duration="); warned != test.warns {
				t.Fatalf("logged %q", out.String())
			}
			if strings.Contains(out.String(), "C4n4ry") {
				t.Fatalf("the key is in the log: %q", out.String())
			}
		})
	}
}

func TestHook_warns_once_about_many_slow_operations_and_never_about_refused_ones(t *testing.T) {
	t.Parallel()
	var out telemetrytest.Log
	server := mini.Start(t)
	client := newClient(t, server)
	_ = client.Ping(t.Context()).Err()
	Add(client, newTelemetry(t, telemetry.Config{Logger: slog.New(slog.NewTextHandler(&out, nil))}), time.Nanosecond, ignore)

	server.SetError("NOPERM no permissions")
	_ = client.Get(t.Context(), "k").Err()
	if out.String() != "" {
		t.Errorf("got the log %s for a refused command; want none", out.String())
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
		Add(client, newTelemetry(t, telemetry.Config{TracerProvider: provider}), time.Hour, ignore)
	}
	_ = client.Get(t.Context(), "k").Err()
	n := 0
	for _, span := range spans.Ended() {
		if span.Name() == "GET" {
			n++
		}
	}
	if n != 1 {
		t.Fatalf("one GET made %d spans", n)
	}
}
