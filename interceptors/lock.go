package interceptors

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.temporal.io/sdk/activity"

	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
)

var (
	errLocalLock = errors.New("a local activity cannot hold a lock: waiting for it would block the workflow task; " +
		"run it as a regular activity, or set Policy.Lock to Off")
	errPendingLock = errors.New("activity.ErrResultPending under a lock: the work would go on after the lease; " +
		"finish the work before returning, or set Policy.Lock to Off")
	errNoKey = errors.New("this worker's Options.LockKeys have no such function; " +
		"give it one, as the worker that scheduled the activity has")
	errNoWorkflow = errors.New("the activity has no workflow to lock; set Options.LockKey, or Policy.Lock to Off")
)

func (a *attempt) wantsLocks() bool { return a.env.takesLocks(a.policy) }

// slotGrace is how long an attempt that has waited for its locks keeps them while it has no slot.
const slotGrace = time.Second

// lock acquires the attempt's locks and places. The attempt has a slot before and after, and none while it waits.
func (a *attempt) lock(ctx context.Context) error {
	if !a.wantsLocks() {
		return nil
	}
	if a.info.IsLocalActivity {
		return fmt.Errorf("%w: activity type %q: %w", errPolicy, a.info.ActivityType.Name, errLocalLock)
	}
	wanted, err := a.wantedLocks()
	if err != nil {
		return err
	}
	giveUp := time.Now().Add(waitLimit(ctx, a.worker.options.LockWait))
	for {
		err := a.acquire(ctx, wanted, giveUp)
		if err == nil && a.takeSlotSoon(ctx) {
			return nil
		}
		_ = a.release(ctx, false) // others may have a slot, or all that they need
		if err != nil {
			return err
		}
		if err := a.takeSlot(ctx); err != nil {
			return err
		}
	}
}

// wantedLocks returns the locks of the policy and then those of the call, and the limits.
func (a *attempt) wantedLocks() (wanted named, err error) {
	if a.policy.Lock == On {
		wanted.Locks, err = a.resources()
	}
	if n := a.env.Named; n != nil {
		wanted.Locks = slices.Concat(wanted.Locks, n.Locks)
		wanted.Limits = slices.SortedFunc(slices.Values(n.Limits), func(a, b limit) int { return cmp.Compare(a.Name, b.Name) })
	}
	return wanted, err
}

// acquire takes the locks and then the places, each in the order of their names, so that nobody deadlocks.
// After an error, a.leases has those that it got.
func (a *attempt) acquire(ctx context.Context, wanted named, giveUp time.Time) (err error) {
	ctx, interrupt := context.WithCancelCause(ctx)
	defer interrupt(nil)
	options := func(more ...locking.Option) []locking.Option {
		return append(more, locking.WithWait(max(time.Until(giveUp), 0)), locking.WithOwner(a.owner()), a.onWait(ctx, interrupt))
	}
	a.leases, err = locking.AcquireAll(ctx, a.res.Locks, wanted.Locks, options()...)
	for _, l := range wanted.Limits {
		if err != nil {
			break
		}
		var place *locking.Lease
		place, err = a.res.Locks.Acquire(ctx, l.Name, options(locking.WithPlaces(l.Places))...)
		if err == nil {
			a.leases = append(a.leases, place)
		}
	}
	if cause := context.Cause(ctx); err != nil && (isOutage(cause) || errors.Is(cause, locking.ErrNotAcquired)) {
		return cause
	}
	if err == nil && slices.ContainsFunc(a.leases, func(l *locking.Lease) bool { return l.Err() != nil }) {
		return fmt.Errorf("%w: a lease was lost during the wait for others", locking.ErrNotAcquired)
	}
	return err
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
	var began, told time.Time
	return locking.WithWaitCallback(func(w locking.Waiting) {
		switch now := time.Now(); {
		case a.holds() && !a.available():
			interrupt(fmt.Errorf("interceptors: wait for a lock: %w", redisstate.ErrUnavailable))
		case a.env.Again && w.Owner.Task != "" && w.Owner.WorkflowID == "": // a test holds it, in virtual time
			a.publishWait(ctx, w)
			interrupt(fmt.Errorf("%w: %s has %q", locking.ErrNotAcquired, w.Owner.Task, w.Resource))
		case began.IsZero():
			began, told = now, now
			a.stepAside(activitytask.ForTurn)
			a.publishWait(ctx, w)
		case now.Sub(told) > now.Sub(began)/4: // holders may change all the time, and thousands may wait
			told = now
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

// resources returns the names that the policy locks.
func (a *attempt) resources() (resources []string, err error) {
	o := &a.worker.options
	if a.policy.LockKey == "" {
		resources = make([]string, 1)
		resources[0], err = o.LockKey(a.info)
	} else if key := o.LockKeys[a.policy.LockKey]; key == nil {
		return nil, fmt.Errorf("Policy.LockKey is %q: %w", a.policy.LockKey, errNoKey)
	} else if resources, err = key(a.info); err == nil && len(resources) == 0 {
		err = fmt.Errorf("the key function %q names nothing to lock; name a resource, or set Policy.Lock to Off", a.policy.LockKey)
	}
	if err != nil {
		err = fmt.Errorf("%w: activity type %q: %w", errPolicy, a.info.ActivityType.Name, err)
	}
	return resources, err
}

// workflowLockKey is the default of Options.LockKey.
func workflowLockKey(info activity.Info) (string, error) {
	if info.WorkflowExecution.ID == "" {
		return "", errNoWorkflow
	}
	key := keys.Escape(info.Namespace) + "/" + info.WorkflowExecution.ID
	if len(key) > keys.MaxIDBytes {
		sum := sha256.Sum256([]byte(key))
		return "sha256/" + hex.EncodeToString(sum[:]), nil
	}
	return key, nil
}
