package locking

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/alicebob/miniredis/v2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
)

func TestValues_print_no_password(t *testing.T) {
	t.Parallel()
	const password = "canary-password"
	server := miniredis.RunT(t)
	server.RequireAuth(password)
	client := redis.NewClient(&redis.Options{Addr: server.Addr(), Password: password})
	t.Cleanup(func() { _ = client.Close() })
	m, err := New(client, quiet(Options{}))
	must(t, err)
	lease := acquire(t, m, "r")
	_, refused := m.Acquire(t.Context(), "r", noWait)
	release(t, lease)
	must(t, m.Close(t.Context())) // so that nothing changes while it is printed

	type host struct { // fmt calls no methods of such fields
		locks LockManager
		lease *Lease
	}
	var out bytes.Buffer
	for _, value := range []any{m, m.opts, lease, []*Lease{lease}, NewContext(t.Context(), lease), Again(lease), refused, host{m, lease}} {
		for verb := range strings.FieldsSeq("%v %+v %#v %s %q %x %d %t %p") {
			fmt.Fprintf(&out, verb+"\n", value)
		}
		slog.New(slog.NewTextHandler(&out, nil)).Info("text", "value", value)
		slog.New(slog.NewJSONHandler(&out, nil)).Info("JSON", "value", value)
	}
	for _, form := range []string{password, hex.EncodeToString([]byte(password))} {
		if strings.Contains(out.String(), form) {
			t.Errorf("the output has %s", form)
		}
	}
}

func TestManager_keeps_names_out_of_traces_logs_and_errors(t *testing.T) {
	t.Parallel()
	const canary = "canary-resource"
	var (
		output bytes.Buffer
		spans  = tracetest.NewSpanRecorder()
		fake   = newFake()
	)
	m, err := newManager(fake, systemClock, Options{
		Namespace:      testNamespace,
		Registerer:     prometheus.NewRegistry(),
		Logger:         slog.New(slog.NewTextHandler(&output, &slog.HandlerOptions{Level: slog.LevelDebug})),
		TracerProvider: sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans)),
	})
	must(t, err)

	lease := acquire(t, m, canary)
	_, held := m.Acquire(t.Context(), canary, noWait)
	wantErr(t, held, ErrNotAcquired)
	fake.flush()
	gone := lease.Release(t.Context())
	wantErr(t, gone, ErrNotHeld)
	kept := acquire(t, m, canary)
	must(t, m.Close(t.Context()))
	_, closed := m.Acquire(t.Context(), canary)
	fmt.Fprintln(&output, held, gone, kept.Err(), closed)

	var names []string
	for _, span := range spans.Ended() {
		names = append(names, span.Name())
		fmt.Fprintln(&output, span.Name(), span.Attributes(), span.Events(), span.Status())
	}
	if want := []string{"lock.acquire", "lock.acquire", "lock.release", "lock.acquire"}; !slices.Equal(names, want) {
		t.Errorf("got the spans %v; want %v", names, want)
	}
	if !strings.Contains(output.String(), "lease lost") {
		t.Error("the lost lease was not logged")
	}
	if strings.Contains(output.String(), canary) || strings.Contains(output.String(), lease.lock.(*fakeLock).token) {
		t.Errorf("got a name or a token in:\n%s", output.String())
	}
}

func TestManager_logs_the_owner_of_a_lost_lease(t *testing.T) {
	t.Parallel()
	for owner, want := range map[Owner]string{
		{WorkflowID: "order-17", Task: "charge"}: `msg="lease lost" workflow_id=order-17 task=charge reason=`,
		{WorkflowID: "order-17"}:                 `msg="lease lost" workflow_id=order-17 reason=`,
		{}:                                       `msg="lease lost" reason=`,
	} {
		var output bytes.Buffer
		m, err := newManager(newFake(), systemClock, Options{
			Namespace: testNamespace, Registerer: prometheus.NewRegistry(), Logger: slog.New(slog.NewTextHandler(&output, nil)),
		})
		must(t, err)
		acquire(t, m, "r", WithOwner(owner))
		must(t, m.Close(t.Context()))
		if !strings.Contains(output.String(), want) {
			t.Errorf("got the log %q; want %q in it", output.String(), want)
		}
	}
}
