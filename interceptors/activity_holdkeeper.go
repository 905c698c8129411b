package interceptors

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"

	"go.temporal.io/sdk/temporal"

	"github.com/compozy/temporal-redis/interceptors/internal/waitlist"
	"github.com/compozy/temporal-redis/internal/bridge/hold"
	"github.com/compozy/temporal-redis/internal/bridge/private"
	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/temporalapi/history"
	"github.com/compozy/temporal-redis/internal/temporalapi/holdsweep"
	"github.com/compozy/temporal-redis/locking"
)

// holdKeeper acquires, checks and releases the holds of RunLocked and RunLimited for one attempt. The activities that
// acquire and release a hold have no code of their own. Their work happens in the steps before an activity's code, so
// they wait like any other activity:
//
//	the activity that acquires   findExistingHold, waits for a lease like WithLock, turnLeaseIntoHold
//	an activity inside           check, and the same at each renewal interval while its code runs
//	the activity that releases   releaseHold
//
// It belongs to the goroutine of ExecuteActivity.
type holdKeeper struct {
	*call
	grant  hold.Grant       // the result of the activity that acquires
	leases []*locking.Lease // the leases of the enclosing RunLocked calls, outermost first
}

var (
	errNoHolds = errors.New("RunLocked and RunLimited need a *locking.Manager as the host's Resources.Locks")
	errNoClaim = errors.New("only RunLocked and RunLimited can schedule this activity, on a worker with the plugin")
)

// isOwnStep reports whether the activity acquires or releases a hold.
func (k *holdKeeper) isOwnStep() bool { return k.isAcquireActivity() || k.isReleaseActivity() }

func (k *holdKeeper) isAcquireActivity() bool {
	return k.info.ActivityType.Name == hold.AcquireActivity
}

func (k *holdKeeper) isReleaseActivity() bool {
	return k.info.ActivityType.Name == hold.ReleaseActivity
}

func (k *holdKeeper) isInside() bool { return k.header.Holds != nil }

// store returns the store of holds, or nil if the host's lock manager does not support holds. validate rejects such an
// attempt.
func (k *holdKeeper) store() hold.Store[*locking.Lease] {
	if manager, ok := k.res.Locks.(private.Owner[hold.Store[*locking.Lease]]); ok { // a program may have its own
		return private.Of(manager)
	}
	return nil
}

// validate returns an error if the attempt cannot acquire, check or release its holds. locks and limits are what it
// takes itself.
func (k *holdKeeper) validate(locks []string, limits []limit) error {
	switch {
	case !k.isOwnStep() && !k.isInside():
		return nil
	case k.store() == nil:
		return k.policyError(errNoHolds)
	case k.isOwnStep() && k.header.Hold == nil:
		return k.policyError(errNoClaim)
	case k.isAcquireActivity() && k.queueLimit.name != "":
		return k.policyError(fmt.Errorf("%s cannot wait on the task queue %q, which has a queue limit; run the workflow on another task queue",
			k.header.Hold.call(), k.queueLimit.name))
	case k.isOwnStep():
		return nil
	}
	for _, ref := range k.header.Holds.Inside {
		if ref.isAmong(locks, limits) { // the key function of its policy has returned the name of an enclosing hold
			return k.policyError(ref.heldAlready())
		}
	}
	return nil
}

// claimOf returns the claim that identifies a hold in Redis. It includes the run id, so a run that was reset does not
// own the holds of the original run.
func (k *holdKeeper) claimOf(ref holdRef) hold.Claim {
	run := k.info.WorkflowExecution
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q", k.info.Namespace, run.ID, run.RunID, ref.Number))
	return hold.Claim{Name: ref.Name, ID: base64.RawURLEncoding.EncodeToString(sum[:16])}
}

// findExistingHold looks for a hold that an earlier attempt has acquired, but could not report to Temporal. Otherwise
// the activity that acquires would wait for its own hold.
func (k *holdKeeper) findExistingHold(ctx context.Context) (isFound bool, err error) {
	if !k.isAcquireActivity() {
		return false, nil
	}
	k.grant, err = k.store().Find(ctx, k.claimOf(*k.header.Hold))
	switch {
	case errors.Is(err, hold.ErrNotHeld):
		return false, nil
	case errors.Is(err, hold.ErrEnded): // the workflow was canceled, and the SDK does not know that yet
		return false, errNotWanted
	}
	return err == nil, err
}

// turnLeaseIntoHold hands the attempt's lease over to the workflow, if this is the activity that acquires a hold.
func (k *holdKeeper) turnLeaseIntoHold(ctx context.Context, locks *locker) (err error) {
	if !k.isAcquireActivity() {
		return nil
	}
	leases := locks.leases()
	if len(leases) != 1 {
		return k.policyError(errors.New("it takes no lock but that of its call; remove its entry from Options.Policies"))
	}
	locks.held = nil
	k.grant, err = k.keepAs(ctx, *k.header.Hold, leases[0])
	if errors.Is(err, hold.ErrNotHeld) {
		return errRetryTurn
	}
	return err
}

// keepAs turns a lease into a hold of the activity's run.
func (k *holdKeeper) keepAs(ctx context.Context, ref holdRef, lease *locking.Lease) (hold.Grant, error) {
	run := hold.Run{Namespace: k.info.Namespace, WorkflowID: k.info.WorkflowExecution.ID, RunID: k.info.WorkflowExecution.RunID}
	if k.isFromServer() {
		run.NamespaceID = k.worker.sweeper.NamespaceID(ctx, k.sdk.GetClient(ctx).WorkflowService(), run.Namespace)
	}
	return k.store().Keep(ctx, lease, k.claimOf(ref), run)
}

// check renews the holds that the activity is inside, and fails if a lock is gone.
func (k *holdKeeper) check(ctx context.Context) error {
	if !k.isInside() {
		return nil
	}
	for _, ref := range k.header.Holds.Inside {
		lease, err := k.store().Check(ctx, k.claimOf(ref), ref.Grant)
		switch {
		case errors.Is(err, hold.ErrNotHeld) && ref.isLock():
			return holdLost(ref.Name)
		case errors.Is(err, hold.ErrNotHeld): // the activity continues without a lost permit
		case err != nil:
			return err
		case ref.isLock():
			k.leases = append(k.leases, lease)
		default:
			_ = lease.Release(ctx) // ends its checks, without I/O
		}
	}
	return nil
}

// explain returns the attempt's error, given that the code has returned err: it reports the loss of an enclosing lock,
// if there was one. A successful result stays valid, because the next activity or the release reports the loss.
func (k *holdKeeper) explain(ctx context.Context, err error) error {
	if err == nil || temporal.IsCanceledError(context.Cause(ctx)) {
		return err
	}
	for _, lease := range k.leases {
		cause := lease.Err()
		if errors.Is(cause, locking.ErrLost) && !errors.Is(cause, locking.ErrClosed) { // a hold survives the stop of a worker
			return fmt.Errorf("%w; the activity returned: %s", holdLost(lease.Resource()), history.ReasonOf(err))
		}
	}
	return err
}

// stopChecks releases the local leases through which check watches the enclosing holds. The holds stay in Redis.
func (k *holdKeeper) stopChecks(ctx context.Context) {
	for _, lease := range k.leases {
		_ = lease.Release(ctx)
	}
	k.leases = nil
}

// releaseHold releases the hold, and fails if its lock was gone.
func (k *holdKeeper) releaseHold(ctx context.Context) error {
	ref := *k.header.Hold
	err := k.store().Release(ctx, k.claimOf(ref), ref.Grant)
	switch {
	case errors.Is(err, hold.ErrNotHeld) && ref.isLock():
		return holdLost(ref.Name)
	case errors.Is(err, hold.ErrNotHeld):
		return nil
	case err == nil && ref.Grant.Token != "":
		k.lines().Released(waitlist.Name{Name: ref.Name, Permits: ref.Permits}, max(ref.Grant.Age(), 0))
	}
	return err
}

// mustRetry reports whether a fault that fails other activities has to be retried. One worker that is set up wrongly
// must not leave a hold behind. Without a grant, the same fault has probably failed the activity that acquires, and the
// workflow has to get that error.
func (k *holdKeeper) mustRetry(f *fault) bool {
	return k.isReleaseActivity() && k.header.Hold != nil && k.header.Hold.Grant.Token != "" && f.errType != LeaseLost
}

// result runs in place of the code of the activities that acquire and release a hold. For the former, it returns the
// granted hold.
func (k *holdKeeper) result(context.Context) (result any, _ error) {
	if k.isAcquireActivity() {
		granted := *k.header.Hold
		granted.Grant = k.grant
		result = granted
	}
	return result, nil
}

func holdLost(name string) error {
	return fmt.Errorf("%w %q: Redis has lost it, an operator has released it, the workflow was reset, "+
		"or this worker uses another Redis or database than the others", errHoldLost, name)
}

// sweep frees the holds of closed workflows on the name that an attempt waits for, in the background.
func (k *holdKeeper) sweep(ctx context.Context, why blocker) {
	store := k.store()
	isHeld := why.waiting.Resource != "" && why.waiting.GrantsIn == 0
	if store == nil || !isHeld || !k.isFromServer() {
		return
	}
	target := holdsweep.Target{Name: why.id.Name, Permits: max(why.state.Concurrency, why.state.Highest)}
	// After a limit was lowered, the waiter sees only the holders of the lower permits, and so may not know the oldest.
	if why.state.Highest <= why.state.Concurrency {
		target.Oldest = why.waiting.Since
	}
	if !k.worker.sweeper.IsDue(target) {
		return
	}
	_, leave, err := k.worker.host.Enter()
	if err != nil {
		return
	}
	from := holdsweep.Waiter{Temporal: k.sdk.GetClient(ctx).WorkflowService(), Namespace: k.info.Namespace, Stop: k.sdk.GetWorkerStopChannel(ctx)}
	go func() { // the attempt may return long before a limit's holders are checked
		defer leave()
		k.worker.sweeper.Sweep(telemetry.Untraced(context.WithoutCancel(ctx)), store, from, target)
	}()
}
