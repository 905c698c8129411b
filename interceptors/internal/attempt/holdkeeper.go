package attempt

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"

	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors/internal/waitlist"
	"github.com/compozy/temporal-redis/internal/bridge/hold"
	"github.com/compozy/temporal-redis/internal/bridge/private"
	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/temporalapi/callheader"
	"github.com/compozy/temporal-redis/internal/temporalapi/errtype"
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
// Only the goroutine of ExecuteActivity may use a holdKeeper.
type holdKeeper struct {
	*call
	acquired callheader.HoldRef // the hold that this activity acquires, with its grant once it has one
	leases   []*locking.Lease   // the leases of the enclosing RunLocked calls, outermost first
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
func (k *holdKeeper) store() hold.Store[*locking.Lease] { return holdStoreOf(k.res.Locks) }

func holdStoreOf(locks locking.LockManager) hold.Store[*locking.Lease] {
	if manager, ok := locks.(private.Owner[hold.Store[*locking.Lease]]); ok { // a program's own lock manager may not support holds
		return private.Of(manager)
	}
	return nil
}

// validate returns an error if the attempt cannot acquire, check or release its holds. locks and limits are the locks
// and limits that the activity takes in addition to the enclosing holds.
func (k *holdKeeper) validate(locks []string, limits []callheader.Limit) error {
	switch {
	case !k.isOwnStep() && !k.isInside():
		return nil
	case k.store() == nil:
		return k.policyError(errNoHolds)
	case k.isOwnStep() && k.header.Hold == nil:
		return k.policyError(errNoClaim)
	case k.isAcquireActivity() && k.queueLimit.name != "":
		return k.policyError(fmt.Errorf("%s cannot wait on the task queue %q, which has a queue limit; run the workflow on another task queue",
			k.header.Hold.Call(), k.queueLimit.name))
	case k.isOwnStep():
		return nil
	}
	for _, ref := range k.header.Holds.Inside {
		// The activity would wait forever, because its policy's key function has returned the name of an enclosing
		// hold.
		if ref.IsAmong(locks, limits) {
			return k.policyError(ref.HeldAlready())
		}
	}
	return nil
}

func (k *holdKeeper) claimOf(ref callheader.HoldRef) hold.Claim {
	return claimOf(k.info.Namespace, k.info.WorkflowExecution, ref)
}

// claimOf returns the claim that identifies a hold in Redis. It includes the run id, so a run that was reset does not
// own the holds of the original run.
func claimOf(namespace string, run workflow.Execution, ref callheader.HoldRef) hold.Claim {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q", namespace, run.ID, run.RunID, ref.Number))
	return hold.Claim{Name: ref.Name, ID: base64.RawURLEncoding.EncodeToString(sum[:16])}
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
	k.acquired.Grant, err = k.keepAs(ctx, k.acquired, leases[0])
	if errors.Is(err, hold.ErrNotHeld) {
		return errRetryTurn
	}
	return err
}

// keepAs turns a lease into a hold of the activity's run.
func (k *holdKeeper) keepAs(ctx context.Context, ref callheader.HoldRef, lease *locking.Lease) (hold.Grant, error) {
	run := hold.Run{Namespace: k.info.Namespace, WorkflowID: k.info.WorkflowExecution.ID, RunID: k.info.WorkflowExecution.RunID}
	if k.isFromServer() {
		run.NamespaceID = k.worker.sweeper.NamespaceID(ctx, k.sdk.GetClient(ctx).WorkflowService(), run.Namespace)
	}
	return k.store().Keep(ctx, lease, k.claimOf(ref), run)
}

// check renews the holds of the RunLocked and RunLimited calls that enclose the activity. It fails if one of their
// locks has been lost.
func (k *holdKeeper) check(ctx context.Context) error {
	if !k.isInside() {
		return nil
	}
	for _, ref := range k.header.Holds.Inside {
		lease, err := k.store().Check(ctx, k.claimOf(ref), ref.Grant)
		switch {
		case errors.Is(err, hold.ErrNotHeld) && ref.IsLock():
			return holdLost(ref.Name)
		case errors.Is(err, hold.ErrNotHeld): // a lost permit is not an error: the activity runs without it
		case err != nil:
			return err
		case ref.IsLock():
			k.leases = append(k.leases, lease)
		default:
			// This only stops the periodic checks of the permit. It does no I/O, and the workflow keeps the permit.
			_ = lease.Release(ctx)
		}
	}
	return nil
}

// explain returns the error with which the attempt fails after the activity's code has returned err. If the lock of an
// enclosing RunLocked was lost meanwhile, the error reports that loss. A successful result stays valid, because the
// next activity or the release reports the loss.
func (k *holdKeeper) explain(ctx context.Context, err error) error {
	if err == nil || temporal.IsCanceledError(context.Cause(ctx)) {
		return err
	}
	for _, lease := range k.leases {
		cause := lease.Err()
		// ErrClosed only means that this worker is stopping. The hold stays in Redis, so it is not lost.
		if errors.Is(cause, locking.ErrLost) && !errors.Is(cause, locking.ErrClosed) {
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
	if ref.Grant.Token == "" {
		return k.releaseUnreported(ctx)
	}
	err := k.store().Release(ctx, k.claimOf(ref), ref.Grant)
	switch {
	case errors.Is(err, hold.ErrNotHeld) && ref.IsLock():
		return holdLost(ref.Name)
	case errors.Is(err, hold.ErrNotHeld):
		return nil
	case err == nil:
		k.lines().Released(waitlist.Name{Name: ref.Name, Permits: ref.Permits}, max(ref.Grant.Age(), 0))
	}
	return err
}

// mustRetry reports whether this activity releases a hold, and has to be retried after a fault that would fail other
// activities. Without the retry, one misconfigured worker could leave the hold unreleased. If the hold was never
// granted, there is no retry: the same fault has probably failed the acquiring activity, and the workflow has to get
// that error.
func (k *holdKeeper) mustRetry(f *fault) bool {
	return k.isReleaseActivity() && k.header.Hold != nil && k.header.Hold.Grant.Token != "" && f.errType != errtype.LeaseLost
}

// result runs in place of the code of the activities that acquire and release a hold. For the acquiring activity, it
// returns the granted hold.
func (k *holdKeeper) result(context.Context) (result any, _ error) {
	if k.isAcquireActivity() {
		result = k.acquired
	}
	return result, nil
}

func holdLost(name string) error {
	return fmt.Errorf("%w %q: Redis has lost it, an operator has released it, the workflow was reset, Temporal has failed over, "+
		"or this worker uses another Redis or database than the others", errHoldLost, name)
}

// sweep checks in the background whether closed workflows still hold the lock or limit that the attempt waits for, and
// frees their holds.
func (k *holdKeeper) sweep(ctx context.Context, why blocker) {
	store := k.store()
	isHeld := why.waiting.Resource != "" && why.waiting.GrantsIn == 0
	if store == nil || !isHeld || !k.isFromServer() {
		return
	}
	target := holdsweep.Target{Name: why.id.Name, Permits: max(why.state.Concurrency, why.state.Highest)}
	// Pass on the grant time of the oldest holder only if it is reliable. After a limit was lowered, the waiter does
	// not see the holders of the permits above the new limit, and one of them may be the oldest.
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
