package redisstate

import (
	"context"
	"testing"

	"go.opentelemetry.io/otel/trace"
)

func TestSource_gets_the_values_of_its_reader_only_if_a_digest_checks_the_result(t *testing.T) {
	t.Parallel()
	type tenantKey struct{}
	span := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{2}})
	ctx := context.WithValue(trace.ContextWithSpanContext(t.Context(), span), tenantKey{}, "acme")

	contexts := make(chan context.Context, 1)
	o := quiet()
	o.Source = SourceFunc(func(ctx context.Context, _ Key) (Entry, error) {
		contexts <- ctx
		return Entry{Value: 1}, nil
	})
	s, err := NewStore(newClient(t, newServer(t)), o)
	must(t, err)
	t.Cleanup(func() { _ = s.Close() })
	ref, err := s.RefOf(Entry{ID: "by-reference", Value: 1})
	must(t, err)

	for key, want := range map[Key]any{ID("by-id"): nil, ref.Key(): "acme"} {
		must(t, errorOf(s.Get(ctx, key)))
		ofSource := <-contexts
		if got := ofSource.Value(tenantKey{}); got != want {
			t.Errorf("%s: got the tenant %v; want %v", key.ID, got, want)
		}
		if got := trace.SpanContextFromContext(ofSource).TraceID(); got != span.TraceID() {
			t.Errorf("%s: got the trace %v; want that of the reader", key.ID, got)
		}
	}
}
