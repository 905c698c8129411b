package locking

import (
	"context"
	"errors"
	"time"

	"github.com/compozy/temporal-redis/internal/telemetry"
)

const (
	// watchEvery is the interval at which a holder compares the clocks: timers stop while a
	// machine is suspended.
	watchEvery = time.Second
	// retryEvery is the longest average pause after a failed renewal or release in the background.
	retryEvery = time.Second
)

// start runs keep when there is something to do for the first time, since most leases are released before. It
// also ends the lease as soon as the Manager closes.
func (l *Lease) start() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.manager.tasks.Add(1) // for keep
	firstCheck := min(l.remaining(l.manager.now()), l.renewEvery, watchEvery)
	l.keeper = time.AfterFunc(firstCheck, l.keep)
	l.stopWatchingClose = context.AfterFunc(l.manager.closing, func() { l.lose(telemetry.LostClosed, ErrClosed) })
}

// keep renews the lease until it ends, and ends it when it is no longer valid. Each renewal has its own
// goroutine, so that a silent Redis cannot delay the end.
func (l *Lease) keep() {
	defer l.manager.tasks.Done()
	renewAt := l.acquired.add(l.renewEvery)
	renewed := make(chan instant, 1) // receives the time of the next renewal
	for l.Err() == nil {
		now := l.manager.now()
		if now.until(renewAt) <= 0 {
			renewAt = now.add(forEver) // until this renewal has ended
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
	timeout := max(time.Until(l.Deadline())/3, 100*time.Millisecond) // leaves time for further tries
	ctx, cancel := context.WithTimeout(context.Background(), min(timeout, opTimeout))
	defer cancel()
	if err := l.renew(ctx); err != nil {
		pause := jitter(min(retryEvery, l.renewEvery/4))
		return l.manager.now().add(pause)
	}
	return sent.add(l.renewEvery)
}

// renew extends the lease on the masters. If they no longer have it, it is lost.
func (l *Lease) renew(ctx context.Context) error {
	sent := l.manager.now()
	ttl := shorten(l.ttl, sent.until(l.end))
	err := l.lock.renew(ctx, ttl)
	if errors.Is(err, errGone) {
		l.lose(telemetry.LostGone, err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.renewErr = err
	until := sent.add(ttl - drift(ttl))
	if err == nil && until.mono.After(l.validUntil.mono) { // a later renewal may have ended first
		l.validUntil = until
	}
	return err
}
