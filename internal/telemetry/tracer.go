package telemetry

import (
	"context"

	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"
)

// tracer starts a span only if it has a parent span, or belongs to a call that the program has made (see OfCall). So
// the plugin's background work never starts a trace.
type tracer struct{ trace.Tracer }

func (t tracer) Start(ctx context.Context, name string, options ...trace.SpanStartOption) (context.Context, trace.Span) {
	if !trace.SpanContextFromContext(ctx).IsValid() && ctx.Value(callerKey{}) != program {
		return ctx, noop.Span{}
	}
	return t.Tracer.Start(ctx, name, options...)
}

type (
	callerKey struct{}
	caller    int
)

const (
	program caller = iota + 1
	plugin
)

// OfCall marks the context of an exported method, whose spans may then start a trace. It has no effect after OfPlugin.
func OfCall(ctx context.Context) context.Context {
	if ctx.Value(callerKey{}) != nil {
		return ctx
	}
	return context.WithValue(ctx, callerKey{}, program)
}

// OfPlugin marks a context with which the plugin itself calls exported methods. They then start no trace.
func OfPlugin(ctx context.Context) context.Context {
	return context.WithValue(ctx, callerKey{}, plugin)
}

type continuedWaitKey struct{}

// OfContinuedWait marks the context of a wait for a lock whose activity is requeued if it does not get the lock. The
// activity then keeps waiting in Temporal, so the end of this wait is recorded neither as an error nor as a timeout.
func OfContinuedWait(ctx context.Context) context.Context {
	return context.WithValue(ctx, continuedWaitKey{}, true)
}

// IsContinuedWait reports whether ctx is from OfContinuedWait.
func IsContinuedWait(ctx context.Context) bool { return ctx.Value(continuedWaitKey{}) != nil }

// Untraced returns a context that gets no spans. Use it for requests that are repeated during a wait, which would
// otherwise fill the trace.
func Untraced(ctx context.Context) context.Context {
	return trace.ContextWithSpan(OfPlugin(ctx), noop.Span{})
}

// StartCall starts the span of an exported method. If ctx has no span, the new span may start a trace. Unlike OfCall,
// StartCall does not mark the returned context, so no later span starts another trace.
func (t *Telemetry) StartCall(ctx context.Context, name string) (context.Context, trace.Span) {
	_, span := t.Tracer.Start(OfCall(ctx), name)
	return trace.ContextWithSpan(ctx, span), span
}
