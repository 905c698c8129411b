package locking

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// Lease is the exclusive right to a resource, renewed in the background until Release. It is safe
// for concurrent use. The package comment explains its states.
type Lease struct {
	manager    *Manager
	resource   string
	permit     int  // noPermit for a lock
	permits    int  // of the limit
	highest    int  // see WithHighestPlace
	taskQueue  bool // see ForTaskQueue
	owner      Owner
	lock       lock
	fence      uint64
	id         string
	ttl        time.Duration
	renewEvery time.Duration
	acquired   instant // when the request was sent
	end        instant // see WithDeadline

	ctx    context.Context //nolint:containedctx // returned by Context
	cancel context.CancelCauseFunc

	mu                sync.Mutex  // guards this block, and the call of cancel
	validUntil        instant     // when the lease ends unless it is renewed
	renewErr          error       // the result of the last renewal
	renewTimer        *time.Timer // starts the goroutine of renewLoop
	stopWatchingClose func() bool

	release    sync.Once
	releaseErr error
}

// errReleased is the cause of a lease's context after Release.
var errReleased = fmt.Errorf("locking: the lease was released: %w", context.Canceled)

// Resource returns the name of the resource.
func (l *Lease) Resource() string { return l.resource }

// Place returns the number of the permit that the lease holds, starting at 1 (see WithPlaces). It returns 0 for a
// lock.
func (l *Lease) Place() int { return l.permit }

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
// Again. It does no I/O.
func (l *Lease) Follows(earlier *Lease) bool {
	return earlier != nil && earlier.resource == l.resource && l.lock.follows(earlier.lock)
}

// Context returns a context that is canceled when the lease ends. Its cause (see context.Cause) is ErrLost if the
// lease ended before its release, and otherwise context.Canceled. It does not depend on the context of Acquire and
// has none of its values; see Bind.
func (l *Lease) Context() context.Context { return l.ctx }

// Bind returns a copy of ctx that is also canceled when the lease ends, with the same cause. Call the returned
// function to free its resources.
func (l *Lease) Bind(ctx context.Context) (context.Context, context.CancelFunc) {
	bound, cancel := context.WithCancelCause(ctx)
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

// finish ends the lease, and reports whether it was held until then. If so, it starts a task of the Manager: the
// caller must release the lock, and then call tasks.Done.
func (l *Lease) finish(cause error) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ctx.Err() != nil {
		return false
	}
	l.manager.tasks.Add(1) // before the task of renewLoop can end, or Close could return in between
	l.cancel(cause)
	l.stopWatchingClose()
	renewLoopNeverRan := l.renewTimer.Stop()
	if renewLoopNeverRan {
		l.manager.tasks.Done() // the task of renewLoop
	}
	return true
}
