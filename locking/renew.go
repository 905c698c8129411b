package locking

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/bsm/redislock"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

const (
	// watchEvery is the interval at which a holder compares the clocks: timers stop while a
	// machine is suspended.
	watchEvery = time.Second
	// retryEvery is the longest average delay after a failed renewal or release in the background.
	retryEvery = time.Second
)

// Renew renews the lease now, in addition to the background renewals, which confirms with Redis that it is still
// held. It takes at most 3 s. Errors: ErrNotHeld if the lease has ended; ErrClosed if the Manager is closed;
// ErrUnavailable if Redis did not confirm in time, ErrDenied if it denied the request, and the error of ctx if it
// was canceled. After the last three, the lease may still be held (see Err).
func (l *Lease) Renew(ctx context.Context) error {
	if !l.manager.beginTask() {
		return fmt.Errorf("locking: renew: the manager is %w", ErrClosed)
	}
	defer l.manager.tasks.Done()
	if err := l.Err(); err != nil {
		return fmt.Errorf("locking: renew: %w: %s", ErrNotHeld, err.Error())
	}

	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	err := l.renew(ctx)
	answered := err == nil || errors.Is(err, errGone)
	ended := l.Err()
	if answered && ended != nil { // a confirmation may have come too late
		return fmt.Errorf("locking: renew: %w: %s", ErrNotHeld, ended.Error())
	}
	return err
}

// start arranges for renewLoop to run when the first check is due; most leases are released before that. It also
// arranges for the lease to end as soon as the Manager closes.
func (l *Lease) start() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.manager.tasks.Add(1) // for renewLoop
	firstCheck := min(l.remaining(l.manager.now()), l.renewEvery, watchEvery)
	l.renewTimer = time.AfterFunc(firstCheck, l.renewLoop)
	l.stopWatchingClose = context.AfterFunc(l.manager.closing, func() { l.lose(telemetry.LostClosed, ErrClosed) })
}

// renewLoop renews the lease until it ends, and ends it when it is no longer valid. Each renewal has its own
// goroutine, so that a silent Redis cannot delay the end.
func (l *Lease) renewLoop() {
	defer l.manager.tasks.Done()
	renewAt := l.acquired.add(l.renewEvery)
	renewed := make(chan instant, 1) // receives the time of the next renewal
	for l.Err() == nil {
		now := l.manager.now()
		if now.until(renewAt) <= 0 {
			renewAt = now.add(forever) // until this renewal has finished
			l.manager.tasks.Go(func() { renewed <- l.renewInTime() })
		}
		nextCheck := min(time.Until(l.Deadline()), now.until(renewAt), watchEvery)
		select {
		case <-time.After(nextCheck):
		case renewAt = <-renewed:
		case <-l.ctx.Done():
		}
	}
}

// renewInTime tries one renewal, and returns when to renew again.
func (l *Lease) renewInTime() (next instant) {
	sent := l.manager.now()
	timeout := max(time.Until(l.Deadline())/3, 100*time.Millisecond) // leaves time for retries
	ctx, cancel := context.WithTimeout(context.Background(), min(timeout, opTimeout))
	defer cancel()
	if err := l.renew(ctx); err != nil {
		pause := backoff.Jitter(min(retryEvery, l.renewEvery/4))
		return l.manager.now().add(pause)
	}
	return sent.add(l.renewEvery)
}

// renew extends the lease on the masters. If they no longer have it, it is lost.
func (l *Lease) renew(ctx context.Context) error {
	sent := l.manager.now()
	ttl := ttlToRequest(l.ttl, sent.until(l.end))
	err := l.lock.renew(ctx, ttl)
	if errors.Is(err, errGone) {
		l.lose(telemetry.LostGone, err)
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.renewErr = err
	until := sent.add(validFor(ttl))
	if err == nil && until.mono.After(l.validUntil.mono) { // a later renewal may have finished first
		l.validUntil = until
	}
	return err
}

// renew sets a new TTL. It returns errGone if the master does not have the lock.
func (l *masterLock) renew(ctx context.Context, ttl time.Duration) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.granted == nil {
		return errGone
	}
	l.scripts = l.newScripter(nothingBehind) // a Cluster client finds a new master sooner without a pipeline
	err := l.granted.Refresh(ctx, ttl, nil)
	if errors.Is(err, redislock.ErrNotObtained) {
		l.noteLoss()
		return errGone
	}
	if err != nil {
		return wrap("locking: renew", err)
	}
	l.extendHistory(ctx)
	return nil
}

// extendHistory resets the TTLs of the fencing token counter and of the copy of the lock.
func (l *masterLock) extendHistory(ctx context.Context) {
	pipe := l.client.Pipeline()
	pipe.Expire(ctx, l.keys.grant, historyTTL)
	pipe.ExpireGT(ctx, l.keys.fence, historyTTL) // Manager.Raise may have set a longer TTL
	_, _ = pipe.Exec(ctx)                        // the lease is valid even if this fails
}
