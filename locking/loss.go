package locking

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/compozy/temporal-redis/internal/telemetry"
)

// lossText explains the reasons for the loss of a lease.
var lossText = map[string]string{
	telemetry.LostExpired:   "no renewal succeeded in time",
	telemetry.LostGone:      "redis no longer has the lock (flushed, restarted, deleted, or expired early)",
	telemetry.LostDeadline:  "the time of WithDeadline has passed",
	telemetry.LostSuspended: "the machine was suspended, or its clock was set, past the end of the lease",
	telemetry.LostClosed:    "the manager was closed",
}

// loseIfExpired ends the lease if it has expired.
func (l *Lease) loseIfExpired() {
	now := l.manager.now()
	l.mu.Lock()
	remaining, validUntil, renewErr := l.remaining(now), l.validUntil, l.renewErr
	l.mu.Unlock()
	if remaining > 0 {
		return
	}

	switch {
	case now.until(l.end) <= 0:
		l.lose(telemetry.LostDeadline, renewErr)
	case now.mono.Before(validUntil.mono): // only the wall clock is past the end
		l.lose(telemetry.LostSuspended, renewErr)
	default:
		l.lose(telemetry.LostExpired, renewErr)
	}
}

// lose ends the lease before its release. why may be nil.
func (l *Lease) lose(reason string, why error) {
	cause := fmt.Errorf("locking: %w: %s", ErrLost, lossText[reason])
	if why != nil {
		cause = fmt.Errorf("%w: %w", cause, why)
	}
	wasHeld := l.finish(cause)
	if !wasHeld {
		return
	}
	l.recordLoss(reason, cause)
	go func() {
		defer l.manager.tasks.Done()               // the task that finish started
		_ = l.requestRelease(context.Background()) // a master may still have the lock
	}()
}

// recordLoss counts and logs the loss of the lease.
func (l *Lease) recordLoss(reason string, cause error) {
	tel := l.manager.telemetryOf(l.taskQueue)
	held := time.Since(l.acquired.mono)
	tel.Metrics.LockLost.WithLabelValues(reason).Inc()
	tel.Metrics.LockHold.Observe(held.Seconds())
	level := slog.LevelWarn
	if reason == telemetry.LostDeadline || reason == telemetry.LostClosed {
		level = slog.LevelInfo
	}
	l.manager.telemetry.Log.Log(context.Background(), level, "lease lost", "reason", reason, "held", held, "error", cause)
}
