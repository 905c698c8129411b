package redishook

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/compozy/temporal-redis/internal/connection/health"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/connection/redislog"
)

// operation is a command or a batch of commands that is in flight.
type operation struct {
	name  string // in metrics and logs: that of the command, "pipeline" or "multi"
	began time.Time
	span  trace.Span
}

var clientSpan = trace.WithSpanKind(trace.SpanKindClient)

// begin starts an operation, and returns the context for its commands.
func (h *hook) begin(ctx context.Context, name string, cmds ...redis.Cmder) (context.Context, operation) {
	title := spanName(name, cmds)
	began := time.Now()
	ctx = redislog.NewContext(ctx, h.clientLog)
	ctx, span := h.tracer.Start(ctx, title, clientSpan)
	if span.IsRecording() {
		span.SetAttributes(h.attrs...)
		span.SetAttributes(attribute.String("db.operation.name", title))
		if len(cmds) != 1 {
			span.SetAttributes(attribute.Int("db.operation.batch.size", len(cmds)))
		}
	}
	return ctx, operation{name: name, began: began, span: span}
}

// end passes the result of an operation to the observers, the span, the metric and the log.
func (h *hook) end(ctx context.Context, op operation, err error) {
	took := time.Since(op.began)
	class := rediserr.Classify(ctx, err)
	failedProbe := err != nil && health.IsProbe(ctx)
	if !failedProbe { // the health monitor counts those itself
		h.notifyObservers(err, class)
	}

	outcome, failed := outcomeOf(err, class)
	if failed {
		markFailed(op.span, err, outcome)
	}
	h.durations.WithLabelValues(op.name, outcome).Observe(took.Seconds())
	op.span.End()

	// An operation that Redis did not serve is part of an outage, which the health monitor logs once.
	served := class == rediserr.OK || class == rediserr.NotFound || class == rediserr.Permanent
	if served {
		h.slowLog.warnIfSlow(ctx, op.name, took)
	}
}

func (h *hook) notifyObservers(err error, class rediserr.Class) {
	for observer := range h.observers.Range {
		if observe, ok := observer.(*Observer); ok {
			(*observe)(err, class)
		}
	}
}

// outcomeOf returns the label "outcome" of the metric. A missing key is not a failure, nor is an optimistic
// transaction that lost a race.
func outcomeOf(err error, class rediserr.Class) (outcome string, failed bool) {
	switch {
	case class == rediserr.OK, class == rediserr.NotFound:
		return rediserr.OK.String(), false
	case rediserr.ReasonOf(err) == rediserr.ReasonConflict:
		return string(rediserr.ReasonConflict), false
	}
	return class.String(), true
}

// markFailed records the code of the reply, or else the outcome. The text of err may contain arguments.
func markFailed(span trace.Span, err error, outcome string) {
	code := rediserr.Code(err)
	if code != "" {
		span.SetAttributes(attribute.String("db.response.status_code", code))
	}
	span.SetAttributes(attribute.String("error.type", cmp.Or(code, outcome)))
	span.SetStatus(codes.Error, outcome)
}

// spanName follows the semantic conventions of OpenTelemetry: "GET" for one command, also in a batch;
// "PIPELINE GET" for a batch of the same command; "PIPELINE" for a mixed one.
func spanName(batch string, cmds []redis.Cmder) string {
	switch {
	case len(cmds) == 1:
		return strings.ToUpper(cmds[0].Name())
	case len(cmds) > 1 && allSame(cmds):
		return strings.ToUpper(batch + " " + cmds[0].Name())
	}
	return strings.ToUpper(batch)
}

func allSame(cmds []redis.Cmder) bool {
	first := cmds[0].Name()
	return !slices.ContainsFunc(cmds[1:], func(c redis.Cmder) bool { return c.Name() != first })
}
