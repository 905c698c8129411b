package locking

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/bsm/redislock"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

// Release frees the resource and wakes the next waiter. It cancels the lease's context first. Release works even if
// ctx is done, and takes at most 5 s (longer with your own client if it lacks ContextTimeoutEnabled).
//
// Errors: ErrNotHeld if the lease was already lost; ErrUnavailable if Redis did not confirm and ErrDenied if it
// denied the request, in which cases the resource is freed in the background, or when its TTL expires. Nil means
// that the lease was held until the release, as far as the replies of Redis show: if the reply to a release was
// lost and the next one finds no lock, Release assumes that the first one succeeded. A second Release returns the
// result of the first.
func (l *Lease) Release(ctx context.Context) error {
	l.release.Do(func() { l.releaseErr = l.releaseOnce(context.WithoutCancel(ctx)) })
	return l.releaseErr
}

func (l *Lease) releaseOnce(ctx context.Context) error {
	l.loseIfExpired()
	wasHeld := l.finish(errReleased)
	if !wasHeld {
		// Only the text of the cause: the error must not match ErrLost.
		return fmt.Errorf("locking: release: %w: %s", ErrNotHeld, context.Cause(l.ctx).Error())
	}
	defer l.manager.tasks.Done() // the task that finish started

	tel := l.manager.telemetryOf(l.taskQueue)
	ctx, span := tel.Tracer.Start(ctx, telemetry.SpanLockRelease)
	defer span.End()
	tel.Metrics.LockHold.Observe(time.Since(l.acquired.mono).Seconds())
	err := l.free(ctx)
	if errors.Is(err, errGone) {
		tel.Metrics.LockLost.WithLabelValues(telemetry.LostGone).Inc()
		return fmt.Errorf("locking: release: %w: %w", ErrNotHeld, err)
	}
	return err
}

// releaseRetries is how long Release retries, in order to learn whether the lease was held until then.
const releaseRetries = time.Second

// free releases the lock, and retries briefly while the error is transient.
func (l *Lease) free(ctx context.Context) error {
	end := time.Now().Add(releaseRetries)
	for tries := 1; ; tries++ {
		err := l.requestRelease(ctx)
		if !rediserr.IsTransient(err) || time.Now().After(end) {
			return err
		}
		sleep(ctx, min(quickDelay(tries), releaseRetries/2)) // ctx is never canceled
	}
}

func (l *Lease) requestRelease(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	return l.lock.release(ctx)
}

// A release on one master either wakes a waiter or does not.
const (
	withWakeUp    = true
	withoutWakeUp = false
)

// releaseNowOrLater releases the lock. If the master does not confirm that, it retries the release in the
// background.
func (l *masterLock) releaseNowOrLater(ctx context.Context, wake bool) error {
	err := l.release(ctx, wake)
	if rediserr.IsTransient(err) {
		l.leftovers.add(l)
	}
	return err
}

// release deletes the lock, and wakes a waiter in the same round trip if wake is true. It returns
// errGone if the master did not have the lock.
func (l *masterLock) release(ctx context.Context, wake bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = true
	if l.granted == nil && l.unanswered {
		// The master may have executed the request, even long after it timed out. redislock releases only
		// what it has seen granted, and it grants again to the same token.
		if err := l.take(ctx, grantRequest{ttl: MinTTL}, nothingBehind); err != nil {
			return wrap("locking: release", err)
		}
	}
	if l.granted == nil {
		return errGone
	}

	l.scripts = l.newScripter(nothingBehind)
	l.scripts.noRetry = true // a retry after a lost reply would find no lock, as if the lease had been lost
	if wake {
		l.scripts.behind = func(pipe redis.Pipeliner) { addWakeUp(ctx, pipe, l.keys.queue, l.keys.permit) }
	}
	err := l.granted.Release(ctx)
	switch {
	case errors.Is(err, redislock.ErrLockNotHeld) && l.freed: // an earlier release has deleted it
		return nil
	case errors.Is(err, redislock.ErrLockNotHeld):
		l.noteLoss()
		return errGone
	case err == nil, rediserr.MayHaveRun(err):
		l.freed = true
	}
	return wrap("locking: release", err)
}
