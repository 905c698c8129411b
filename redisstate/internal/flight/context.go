package flight

import (
	"context"

	"go.opentelemetry.io/otel/trace"
)

// WithOnlySpan returns a context that is canceled with ctx, and has none of its values but the span. Callers share the
// result of a load, so the load must not see the tenant or the transaction of the one who came first.
func WithOnlySpan(ctx context.Context) (context.Context, context.CancelFunc) {
	own, cancel := context.WithCancel(trace.ContextWithSpan(context.Background(), trace.SpanFromContext(ctx)))
	unlink := context.AfterFunc(ctx, cancel)
	return own, func() {
		unlink()
		cancel()
	}
}
