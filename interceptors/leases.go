package interceptors

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/temporal"

	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/internal/temporalapi/history"
	"github.com/compozy/temporal-redis/locking"
)

// overrunGrace is how long code keeps its locks after Temporal has given up on it. It keeps out the next attempt
// for that long, and code that hangs does not keep them forever.
const overrunGrace = time.Minute

// withLeases returns a context that has the leases. It is canceled when one of them is lost, or when watcher
// finds that Temporal has given up on the attempt. watcher may be nil.
func withLeases(ctx context.Context, leases []*locking.Lease, watcher *activitytask.Watcher) (_ context.Context, end func()) {
	code, cancel := context.WithCancelCause(locking.NewContext(ctx, leases...))
	running, returned := context.WithCancel(context.WithoutCancel(ctx))
	releaseIn := func(d time.Duration) {
		if sleep(running, d) {
			for _, lease := range leases {
				_ = lease.Release(running) // the result is late, and not used
			}
		}
	}

	stops := []func() bool{context.AfterFunc(ctx, func() {
		if deadline, bounded := ctx.Deadline(); bounded {
			releaseIn(time.Until(deadline) + overrunGrace)
		}
	})}
	if watcher != nil {
		watcher.NoteHeartbeat()
		go func() {
			if cause := watcher.AwaitEnd(running); cause != nil {
				cancel(cause)
				releaseIn(overrunGrace)
			}
		}()
	}
	for _, lease := range leases {
		watchLease := context.AfterFunc(lease.Context(), func() { cancel(context.Cause(lease.Context())) })
		stops = append(stops, watchLease)
	}
	return code, func() {
		for _, stop := range stops {
			stop()
		}
		returned()
		cancel(nil)
	}
}

func holdsAll(leases []*locking.Lease) bool {
	return !slices.ContainsFunc(leases, func(lease *locking.Lease) bool { return lease.Err() != nil })
}

var errPendingLock = errors.New("activity.ErrResultPending under a lock: the work would go on after the lease; " +
	"finish the work before returning, or set Policy.Lock to Off")

// unlock releases the locks after the author's code, and returns that code's error. It returns another one if
// some other activity may have had one of the locks meanwhile: the result is then not used.
func (a *attempt) unlock(ctx context.Context, codeErr error) error {
	if len(a.leases) == 0 {
		return codeErr
	}
	resume := a.clock.Pause(activitytask.ForRedis) // the code has ended in time, however long Redis takes
	defer resume()
	endHeartbeats := a.heartbeats.startIfSlow(ctx, ignoreStop)
	defer endHeartbeats()

	loss := a.endLeases(func(lease *locking.Lease) error {
		if codeErr == nil && lease.Err() != nil {
			return a.releaseLost(ctx, lease)
		}
		return releaseLease(ctx, lease)
	})
	interruption := context.Cause(ctx)
	switch {
	case errors.Is(codeErr, activity.ErrResultPending):
		return a.policyError(errPendingLock)
	case loss == nil:
		return codeErr
	case temporal.IsCanceledError(interruption): // no retry is wanted
		return interruption
	case codeErr != nil:
		// Only its text: the loss of the lock canceled the code's context, and the error must not be
		// taken for a cancellation of the activity.
		return fmt.Errorf("%w: %w; the activity said: %s", errLeaseLost, loss, history.ReasonOf(codeErr))
	}
	return fmt.Errorf("%w: %w", errLeaseLost, loss)
}

// release releases the locks of an attempt that has no result, and so need not know whether one was lost.
func (a *attempt) release(ctx context.Context) {
	_ = a.endLeases(func(lease *locking.Lease) error { return releaseLease(ctx, lease) })
}

// endLeases calls end for all leases of the attempt at once, and joins the errors.
func (a *attempt) endLeases(end func(*locking.Lease) error) error {
	leases := a.leases
	a.leases = nil
	if len(leases) == 1 { // the usual case, for which a goroutine would only add time
		return end(leases[0])
	}
	errs := make([]error, len(leases))
	var all sync.WaitGroup
	for i, lease := range leases {
		if !slices.Contains(leases[:i], lease) { // a key function may return a name twice
			all.Go(func() { errs[i] = end(lease) })
		}
	}
	all.Wait()
	return errors.Join(errs...)
}

// releaseLease releases a lock, even if ctx has ended, and returns an error if it was lost. Only Redis knows that for
// sure: it may have been flushed since the last renewal.
func releaseLease(ctx context.Context, lease *locking.Lease) error {
	err := lease.Release(ctx)
	if errors.Is(err, locking.ErrNotHeld) {
		return err
	}
	return nil // after another error, package locking tries again until the lock's TTL ends
}

// releaseLost is releaseLease for a lease that is known to be lost. The loss does no harm if nobody else had the lock.
func (a *attempt) releaseLost(ctx context.Context, lost *locking.Lease) error {
	harmless := a.nobodyHadLockSince(ctx, lost)
	loss := releaseLease(ctx, lost)
	if harmless {
		return nil
	}
	return loss
}

// regainWait limits the wait for a lost lock that another activity holds.
const regainWait = 2 * time.Second

// nobodyHadLockSince takes a lost lock again, to find out whether anybody else has had it.
func (a *attempt) nobodyHadLockSince(ctx context.Context, lost *locking.Lease) bool {
	if a.redisIsAway() { // a request that Redis executes later would count as another holder
		return false
	}
	next, err := a.res.Locks.Acquire(ctx, lost.Resource(), locking.Again(lost), locking.WithWait(regainWait))
	if err != nil {
		return false
	}
	err = next.Release(ctx)
	return next.Follows(lost) && !errors.Is(err, locking.ErrNotHeld)
}
