package locking

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

// Lease is the exclusive right to a resource, renewed in the background until Release. It is safe
// for concurrent use. The package comment explains its states.
type Lease struct {
	manager    *Manager
	resource   string
	permit     int  // noPermit for a lock
	permits    int  // the size of the limit; 0 for a lock
	highest    int  // see WithHighestPlace
	taskQueue  bool // see ForTaskQueue
	owner      Owner
	lock       heldLock
	fence      uint64
	takenUpTo  int // see HighestTaken
	id         string
	ttl        time.Duration
	renewEvery time.Duration
	acquired   instant   // when the request was sent
	end        instant   // see WithDeadline
	waitEnd    time.Time // when Acquire would have given up
	telemetry  *telemetry.Telemetry

	ctx    context.Context // returned by Context
	cancel context.CancelCauseFunc

	mu                sync.Mutex  // guards this block, and the call of cancel
	validUntil        instant     // when the lease ends unless it is renewed
	renewErr          error       // the result of the last renewal
	renewAt           instant     // when the next renewal is due; far in the future while a renewal is running
	checkTimer        *time.Timer // calls check; with a timer, an idle lease needs no goroutine
	stopWatchingClose func() bool

	release    sync.Once
	releaseErr error
}

// errReleased is the cause of a lease's context after Release.
var errReleased = fmt.Errorf("locking: the lease was released: %w", context.Canceled)

// Resource returns the name of the resource.
func (l *Lease) Resource() string { return l.resource }

// Place returns the number of the permit that the lease holds, starting at 1 (see [WithPlaces]). It returns 0 for a
// lock.
func (l *Lease) Place() int { return l.permit }

// HighestTaken returns the highest permit that another holder had when this one was granted. Only a request with a
// [WithHighestPlace] above its [WithPlaces] finds that out, and the result is 0 otherwise. Use it to lower
// WithHighestPlace once nobody takes the higher permits any more.
//
// Programs do not need it: the plugin calls it for limits that an operator can lower.
func (l *Lease) HighestTaken() int { return l.takenUpTo }

// Fence returns the fencing token of this lease. Of two leases on a resource, the later one has the higher token.
// Pass it with each write, and have the store reject tokens lower than the highest it has seen. Tokens have gaps
// and fit into 53 bits. Each permit of a limit has its own sequence.
func (l *Lease) Fence() uint64 { return l.fence }

// ID returns a string that is unique to this lease, even if Redis lost its counter and two leases have the same
// fencing token. It is not a secret.
func (l *Lease) ID() string { return l.id }

// Follows reports whether nobody else held the resource between earlier and this lease. If so, a holder that lost
// its lease and reacquired it can keep the work that it did in between. Follows returns false if that is unknown:
// if a master restarted or failed over since earlier, if different masters granted this lease, if more than an hour
// has passed, or if the Redis user may not call INFO. Use it only if earlier was lost, not after a release; see
// [Again]. It does no I/O.
func (l *Lease) Follows(earlier *Lease) bool {
	return earlier != nil && earlier.resource == l.resource && l.lock.follows(earlier.lock)
}

// Context returns a context that is canceled when the lease ends. Its cause (see [context.Cause]) wraps [ErrLost] if
// the lease ended before its release, and otherwise wraps [context.Canceled]. It does not depend on the context of
// Acquire and has none of its values; see Bind.
func (l *Lease) Context() context.Context { return l.ctx }

// Bind returns a copy of ctx that is also canceled when the lease ends, with the same cause. Call the returned
// function to free its resources.
func (l *Lease) Bind(ctx context.Context) (context.Context, context.CancelFunc) {
	bound, cancel := context.WithCancelCause(ctx)
	if ended := l.Err(); ended != nil {
		cancel(ended) // AfterFunc would cancel it only later, on another goroutine
	}
	stop := context.AfterFunc(l.ctx, func() { cancel(context.Cause(l.ctx)) })
	return bound, func() {
		stop()
		cancel(nil)
	}
}

// Deadline returns when the lease ends unless it is renewed, or a past time if it is over. Each renewal extends it.
func (l *Lease) Deadline() time.Time {
	if l.Err() != nil {
		return l.acquired.mono
	}
	now := l.manager.now()
	l.mu.Lock()
	defer l.mu.Unlock()
	return now.mono.Add(l.remaining(now))
}

// Err returns nil while the lease is held, and afterward the cause with which Context was canceled. It checks the
// clocks itself, so it is correct even right after the process was suspended.
func (l *Lease) Err() error {
	if l.ctx.Err() == nil {
		l.loseIfExpired()
	}
	return context.Cause(l.ctx)
}

// remaining returns how long the lease is still valid without another renewal. The caller holds the mutex.
func (l *Lease) remaining(now instant) time.Duration {
	return min(now.until(l.validUntil), now.until(l.end))
}

const (
	// watchEvery is the longest time between two checks of whether a lease has expired. A single timer for the expiry
	// could fire too late, because timers stop while the machine is suspended.
	watchEvery = time.Second
	// retryEvery is the longest average delay after a failed renewal or release in the background.
	retryEvery = time.Second
)

// Renew renews the lease now, in addition to the background renewals, which confirms with Redis that it is still
// held. It takes at most 3 s. Errors: [ErrNotHeld] if the lease has ended; [ErrClosed] if the [Manager] is closed;
// [ErrUnavailable] if Redis did not confirm in time, [ErrDenied] if it denied the request, and the error of ctx if it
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
	if answered && ended != nil { // Redis may have confirmed the renewal after the lease had ended
		return fmt.Errorf("locking: renew: %w: %s", ErrNotHeld, ended.Error())
	}
	return err
}

// start registers the lease as work that Manager.Close waits for, and schedules its first check. It also arranges for
// the lease to end as soon as the Manager closes.
func (l *Lease) start() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.manager.tasks.Add(1) // whoever ends the lease calls Done; see finish
	l.renewAt = l.acquired.add(l.renewEvery)
	l.checkTimer = time.AfterFunc(l.nextCheckIn(), l.check)
	l.stopWatchingClose = context.AfterFunc(l.manager.closing, func() { l.lose(telemetry.LostClosed, ErrClosed) })
}

// nextCheckIn returns when check has to run again. The caller holds the mutex.
func (l *Lease) nextCheckIn() time.Duration {
	now := l.manager.now()
	return min(l.remaining(now), now.until(l.renewAt), watchEvery)
}

// check ends the lease if it is no longer valid. Otherwise it starts a renewal if one is due, and schedules the next
// check. Each renewal has its own goroutine, so that an unresponsive Redis cannot keep the lease from expiring on time.
func (l *Lease) check() {
	l.loseIfExpired()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx.Err() != nil {
		return
	}
	if now := l.manager.now(); now.until(l.renewAt) <= 0 {
		l.renewAt = now.add(forever)
		l.manager.tasks.Go(func() { l.scheduleRenewal(l.renewInTime()) })
	}
	l.checkTimer.Reset(l.nextCheckIn())
}

// scheduleRenewal sets the time of the next renewal.
func (l *Lease) scheduleRenewal(at instant) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.renewAt = at
	if l.ctx.Err() == nil {
		l.checkTimer.Reset(l.nextCheckIn())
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

// Release frees the resource and wakes the next waiter. It cancels the lease's context first. Release works even if
// ctx is done, and takes at most 5 s (longer with your own client if it lacks ContextTimeoutEnabled).
//
// Errors: [ErrNotHeld] if the lease was already lost; [ErrUnavailable] if Redis did not confirm and [ErrDenied] if it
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
		// Include only the text of the cause: the error must not match ErrLost.
		return fmt.Errorf("locking: release: %w: %s", ErrNotHeld, context.Cause(l.ctx).Error())
	}
	defer l.manager.tasks.Done() // matches the Add in start

	tel := l.telemetry
	ctx, span := tel.StartCall(ctx, telemetry.SpanLockRelease)
	defer span.End()
	tel.Metrics.LockHold.Observe(time.Since(l.acquired.mono).Seconds())
	err := l.free(ctx)
	if errors.Is(err, errGone) {
		tel.Metrics.LockLost.WithLabelValues(telemetry.LostGone).Inc()
		return fmt.Errorf("locking: release: %w: %w", ErrNotHeld, err)
	}
	return err
}

// releaseRetries is how long Release retries after transient errors. It needs a reply from Redis to report whether the
// lease was still held.
const releaseRetries = time.Second

// free releases the lock, and retries briefly while the error is transient.
func (l *Lease) free(ctx context.Context) error {
	end := time.Now().Add(releaseRetries)
	for tries := 1; ; tries++ {
		err := l.requestRelease(ctx)
		if !rediserr.MayBeTransient(err) || time.Now().After(end) {
			return err
		}
		backoff.Sleep(ctx, min(quickDelay(tries), releaseRetries/2)) // ctx is never canceled
	}
}

func (l *Lease) requestRelease(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	return l.lock.release(ctx)
}

// lossText explains the reasons for the loss of a lease.
var lossText = map[string]string{
	telemetry.LostExpired:   "no renewal succeeded in time",
	telemetry.LostGone:      "an operator has taken the lock away (temporal-redis locks release), or Redis has lost it",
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

// lose ends the lease as lost, and releases its lock in the background. reason is a key of lossText, and why is the
// underlying error, or nil.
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
		defer l.manager.tasks.Done()               // matches the Add in start
		_ = l.requestRelease(context.Background()) // a master may still have the lock
	}()
}

// recordLoss counts and logs the loss of the lease.
func (l *Lease) recordLoss(reason string, cause error) {
	tel := l.telemetry
	held := time.Since(l.acquired.mono)
	tel.Metrics.LockLost.WithLabelValues(reason).Inc()
	tel.Metrics.LockHold.Observe(held.Seconds())
	level := slog.LevelWarn
	if reason == telemetry.LostDeadline || reason == telemetry.LostClosed {
		level = slog.LevelInfo
	}
	log := l.manager.telemetry.Log
	if l.owner.WorkflowID != "" {
		log = log.With("workflow_id", l.owner.WorkflowID)
	}
	if l.owner.Task != "" {
		log = log.With("task", l.owner.Task)
	}
	log.Log(context.Background(), level, "lease lost", "reason", reason, "held", held, "error", cause)
}

// finish ends the lease, and reports whether it was held until then. If so, the caller must release the lock, and then
// call tasks.Done, for which Manager.Close waits.
func (l *Lease) finish(cause error) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx.Err() != nil {
		return false
	}
	l.cancel(cause)
	l.stopWatchingClose()
	l.checkTimer.Stop()
	return true
}
