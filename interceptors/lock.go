package interceptors

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
)

var errLocalLock = errors.New("a local activity cannot hold a lock: waiting for it would block the workflow task; " +
	"run it as a regular activity, or set Policy.Lock to Off")

// slotGrace is how long an attempt that has waited for its locks keeps them while it has no slot.
const slotGrace = time.Second

// lock acquires the attempt's locks and places. The attempt has a slot before and after, and none while it waits.
func (a *attempt) lock(ctx context.Context) error {
	if !a.needsLocks() {
		return nil
	}
	if a.info.IsLocalActivity {
		return a.policyError(errLocalLock)
	}
	wanted, err := a.wantedLocks()
	if err != nil {
		return err
	}

	giveUp := time.Now().Add(waitLimit(ctx, a.worker.options.LockWait))
	for {
		if err := a.acquire(ctx, wanted, giveUp); err != nil {
			a.release(ctx) // those that it got
			return err
		}
		if err := a.pace(ctx, activitytask.ForTurn); err != nil {
			a.release(ctx)
			return err
		}
		if a.takeSlotSoon(ctx) {
			return nil
		}
		a.release(ctx) // an attempt that has a slot may be waiting for them
		if err := a.takeSlot(ctx); err != nil {
			return err
		}
	}
}

// wantedLocks returns the locks of the policy and then those of the call, and the limits by name.
func (a *attempt) wantedLocks() (wanted named, err error) {
	if a.policy.Lock == On {
		wanted.Locks, err = a.locksOfPolicy()
		if err != nil {
			return named{}, err
		}
	}
	if ofCall := a.env.Named; ofCall != nil {
		wanted.Locks = slices.Concat(wanted.Locks, ofCall.Locks)
		wanted.Limits = slices.Clone(ofCall.Limits)
		slices.SortFunc(wanted.Limits, func(a, b limit) int { return cmp.Compare(a.Name, b.Name) })
	}
	return wanted, nil
}

// acquire waits until the attempt has all that it wants. After an error, a.leases has those that it got.
func (a *attempt) acquire(ctx context.Context, wanted named, giveUp time.Time) error {
	ctx, interrupt := context.WithCancelCause(ctx)
	defer interrupt(nil)
	err := a.acquireInOrder(ctx, wanted, func() []locking.Option {
		timeLeft := max(time.Until(giveUp), 0)
		return []locking.Option{locking.WithWait(timeLeft), locking.WithOwner(a.owner()), a.onWait(ctx, interrupt)}
	})
	if err != nil {
		interruption := context.Cause(ctx)
		if isOutage(interruption) || errors.Is(interruption, locking.ErrNotAcquired) { // by onWait
			return interruption
		}
		return err
	}
	if !holdsAll(a.leases) {
		return fmt.Errorf("%w: a lease was lost during the wait for others", locking.ErrNotAcquired)
	}
	return nil
}

// acquireInOrder takes the locks and then the places, each in the order of their names, so that nobody
// deadlocks. It calls options before each wait.
func (a *attempt) acquireInOrder(ctx context.Context, wanted named, options func() []locking.Option) (err error) {
	a.leases, err = locking.AcquireAll(ctx, a.res.Locks, wanted.Locks, options()...)
	if err != nil {
		return err
	}
	for _, limit := range wanted.Limits {
		place, err := a.res.Locks.Acquire(ctx, limit.Name, append(options(), locking.WithPlaces(limit.Places))...)
		if err != nil {
			return err
		}
		a.leases = append(a.leases, place)
	}
	return nil
}

// owner is what others see of the attempt while it has a lock.
func (a *attempt) owner() locking.Owner {
	owner := locking.Owner{Task: a.task()}
	if id := a.info.WorkflowExecution.ID; id != "" {
		owner.WorkflowID = a.worker.options.WorkflowID(id)
	}
	return owner
}

// onWait returns the option by which a wait for a lock frees the slot and says who has the lock. It calls
// interrupt if the attempt has to wait in another way.
func (a *attempt) onWait(ctx context.Context, interrupt context.CancelCauseFunc) locking.Option {
	var began, published time.Time
	return locking.WithWaitCallback(func(w locking.Waiting) {
		now := time.Now()
		heldByTest := a.env.Again && w.Owner.Task != "" && w.Owner.WorkflowID == ""
		switch {
		case a.waitsInWorker() && a.redisIsAway():
			interrupt(fmt.Errorf("interceptors: wait for a lock: %w", redisstate.ErrUnavailable))
		case heldByTest: // it releases the lock in virtual time, which stands still while an attempt runs
			a.publishWait(ctx, w)
			interrupt(fmt.Errorf("%w: %s has %q", locking.ErrNotAcquired, w.Owner.Task, w.Resource))
		case began.IsZero():
			began, published = now, now
			a.stepAside(activitytask.ForTurn)
			a.publishWait(ctx, w)
		case now.Sub(published) > now.Sub(began)/4: // ever more rarely: holders may change all the time, and thousands may wait
			published = now
			a.publishWait(ctx, w)
		}
	})
}

func (a *attempt) publishWait(ctx context.Context, w locking.Waiting) {
	wait := &notifier.Wait{Lock: w.Resource, Places: w.Places}
	if w.Places <= 1 { // of many holders, one says nothing
		wait.Task, wait.WorkflowID, wait.Since = w.Owner.Task, w.Owner.WorkflowID, w.Since
	}
	if w.GrantsIn > 0 {
		wait.GrantsAt = time.Now().Add(w.GrantsIn).Round(time.Second)
	}
	a.publishEvent(ctx, notifier.Event{Status: notifier.StatusWaiting, Reason: reasonLock, Wait: wait})
}

// takeSlotSoon reports whether the attempt has a slot within slotGrace.
func (a *attempt) takeSlotSoon(ctx context.Context) bool {
	if a.slot.TryTake() {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, slotGrace)
	defer cancel()
	return a.slot.Take(ctx) == nil
}
