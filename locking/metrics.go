package locking

import (
	"context"
	"errors"
	"time"

	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/compozy/temporal-redis/internal/telemetry"
)

// telemetryOf returns where the metrics and spans of a lease go. Those of a task queue's limit are discarded.
func (m *Manager) telemetryOf(taskQueue bool) *telemetry.Telemetry {
	if taskQueue {
		return telemetry.Discard()
	}
	return m.telemetry
}

// recordOutcome counts how an acquisition ended, and records that in its span.
func (a *acquisition) recordOutcome(span trace.Span, err error) {
	metrics := a.manager.telemetryOf(a.req.taskQueue).Metrics
	outcome := a.outcomeOf(err)
	metrics.LockAcquire.WithLabelValues(outcome).Inc()
	if err == nil {
		metrics.LockWait.Observe(time.Since(a.started.mono).Seconds())
	} else {
		span.SetStatus(codes.Error, outcome)
	}
	span.SetAttributes(telemetry.AttrLockOutcome.String(outcome), telemetry.AttrLockContended.Bool(a.contended))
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

// countContention counts the acquisition as contended, once, if the refusal is due to another holder.
func (a *acquisition) countContention(r *refusal) {
	if r.grantsIn > 0 || a.contended {
		return
	}
	a.contended = true
	a.manager.telemetryOf(a.req.taskQueue).Metrics.LockContention.Inc()
}
