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
	"github.com/compozy/temporal-redis/locking"
)

// overrunGrace is how long code that goes on after its time-out keeps its locks. It keeps out the next
// attempt for that long, and code that hangs does not keep them for ever.
const overrunGrace = time.Minute

// withLeases returns a context that has the leases, and ends when one of them is lost.
func withLeases(ctx context.Context, leases []*locking.Lease) (_ context.Context, end func()) {
	code, cancel := context.WithCancelCause(locking.NewContext(ctx, leases...))
	returned := make(chan struct{})
	stops := []func() bool{context.AfterFunc(ctx, func() { releaseIfOverrun(ctx, leases, returned) })}
	for _, lease := range leases {
		stops = append(stops, context.AfterFunc(lease.Context(), func() { cancel(context.Cause(lease.Context())) }))
	}
	return code, func() {
		for _, stop := range stops {
			stop()
		}
		close(returned)
		cancel(nil)
	}
}

// releaseIfOverrun releases the leases of an attempt whose context has ended, unless its code returns
// within overrunGrace of its deadline.
func releaseIfOverrun(ctx context.Context, leases []*locking.Lease, returned <-chan struct{}) {
	deadline, bounded := ctx.Deadline()
	if !bounded {
		return
	}
	select {
	case <-time.After(time.Until(deadline) + overrunGrace):
		for _, lease := range leases {
			_ = lease.Release(ctx) // the result is late, and not used
		}
	case <-returned:
	}
}

// unlock releases the locks after the author's code, which returned err. It returns an error if
// another activity may have had one of the locks meanwhile: the result is then not used.
func (a *attempt) unlock(ctx context.Context, err error) error {
	if len(a.leases) == 0 {
		return err
	}
	defer a.clock.Pause(activitytask.ForRedis)() // the code has ended in time, however long Redis takes
	defer a.heartbeatIfSlow(ctx, func() {})()
	lost := a.release(ctx, err == nil)
	switch canceled := context.Cause(ctx); {
	case errors.Is(err, activity.ErrResultPending):
		return fmt.Errorf("%w: activity type %q: %w", errPolicy, a.info.ActivityType.Name, errPendingLock)
	case lost == nil:
		return err
	case temporal.IsCanceledError(canceled): // no retry is wanted
		return canceled
	case err != nil:
		// Only the text of err: the loss of the lock canceled the context, and err must not be
		// taken for a cancellation of the activity.
		return fmt.Errorf("%w: %w; the activity said: %s", errLeaseLost, lost, reasonOf(err))
	}
	return fmt.Errorf("%w: %w", errLeaseLost, lost)
}

// release releases all locks concurrently, even if the attempt's context has ended, and reports
// whether one was lost. Only Redis knows for sure: it may have been flushed since the last
// renewal. With regain, a lost lock counts as held if nobody else had it.
func (a *attempt) release(ctx context.Context, regain bool) error {
	leases, lost := a.leases, make([]error, len(a.leases))
	a.leases = nil
	var releases sync.WaitGroup
	for i, lease := range leases {
		if slices.Index(leases, lease) < i { // a key function may return a name twice
			continue
		}
		releases.Go(func() {
			regained := regain && lease.Err() != nil && a.regain(ctx, lease)
			// After another error, package locking tries again until the lock's TTL ends.
			if err := lease.Release(ctx); errors.Is(err, locking.ErrNotHeld) && !regained {
				lost[i] = err
			}
		})
	}
	releases.Wait()
	return errors.Join(lost...)
}

// regainWait limits the wait for a lost lock that another activity holds.
const regainWait = 2 * time.Second

// regain reports whether nobody else has had a lock since its lease was lost.
func (a *attempt) regain(ctx context.Context, lost *locking.Lease) bool {
	if !a.available() { // a request that Redis executes later would count as another holder
		return false
	}
	next, err := a.res.Locks.Acquire(ctx, lost.Resource(), locking.Again(lost), locking.WithWait(regainWait))
	if err != nil {
		return false
	}
	err = next.Release(ctx)
	return next.Follows(lost) && !errors.Is(err, locking.ErrNotHeld)
}
