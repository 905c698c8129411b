package locking

import (
	"context"
	"errors"
	"time"

	"go.opentelemetry.io/otel/codes"

	"github.com/compozy/temporal-redis/internal/telemetry"
)

// observe starts the span of an acquisition. The returned function ends it, and counts the outcome.
func (a *acquisition) observe(ctx context.Context) (_ context.Context, record func(error)) {
	ctx, span := a.telemetry.Tracer.Start(ctx, telemetry.SpanLockAcquire)
	return ctx, func(err error) {
		outcome := a.outcomeOf(err)
		a.telemetry.Metrics.LockAcquire.WithLabelValues(outcome).Inc()
		if err == nil {
			a.telemetry.Metrics.LockWait.Observe(time.Since(a.started.mono).Seconds())
		} else {
			span.SetStatus(codes.Error, outcome)
		}
		span.SetAttributes(telemetry.AttrLockOutcome.String(outcome), telemetry.AttrLockContended.Bool(a.contended))
		span.End()
	}
}

func (a *acquisition) outcomeOf(err error) string {
	switch {
	case err == nil:
		return telemetry.LockAcquired
	case errors.Is(err, ErrNotAcquired) && a.contended:
		return telemetry.LockContended
	case errors.Is(err, ErrNotAcquired): // masters are in quarantine
		return telemetry.LockUnavailable
	case errors.Is(err, ErrUnavailable):
		return telemetry.LockUnavailable
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return telemetry.LockCanceled
	}
	return telemetry.LockFailed
}

// noteRefusal counts the acquisition as contended, once, if another holder is the reason of a refusal.
func (a *acquisition) noteRefusal(r *refusal) {
	if r.grantsIn > 0 || a.contended {
		return
	}
	a.contended = true
	a.telemetry.Metrics.LockContention.Inc()
}
