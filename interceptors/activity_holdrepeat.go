package interceptors

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/hold"
)

// A failover of Temporal can lose the end of a history, so that a workflow repeats a hold that it has released. Redis
// remembers for a day that the claim has ended. That record has to stay, because workers send each release again later,
// and would free whatever the claim holds by then.
//
// So the repeated hold gets a new claim, the successor of the ended one: the number "3" becomes "3+", and then "3++". The
// acquiring activity returns that number to the workflow, which passes it on to the activities inside and to the release.
//
// A workflow that is canceled while it waits never learns the number. Its release therefore ends the successors too, up
// to the first claim that had not ended before. The acquiring activity cannot get beyond that claim: it moves on only from
// claims that had ended before the cancellation. Workers before version 0.16 release no successors. If such a release
// coincides with the grant, the hold lasts until the workflow closes.

// successor returns the hold that replaces r if a workflow repeats r after its release.
func (r holdRef) successor() holdRef {
	r.Number += "+"
	return r
}

// findExistingHold chooses the claim of the activity that acquires a hold. It reports whether an earlier attempt has
// already acquired the hold, but could not report that to Temporal. This attempt would otherwise wait for its own workflow.
func (w *waiter) findExistingHold(ctx context.Context) (isFound bool, err error) {
	k := &w.holds
	if !k.isAcquireActivity() {
		return false, nil
	}
	for k.acquired = *k.header.Hold; ; k.acquired = k.acquired.successor() {
		claim := k.claimOf(k.acquired)
		k.acquired.Grant, err = k.store().Find(ctx, claim)
		switch {
		case errors.Is(err, hold.ErrNotHeld):
			return false, k.checkNotBehindOwnHold(ctx)
		case !errors.Is(err, hold.ErrEnded):
			return err == nil, err
		}
		if err := w.confirmRepeat(ctx, claim); err != nil {
			return false, err
		}
	}
}

// confirmRepeat returns nil if Temporal has lost the release of an ended claim. Far more often, the workflow was canceled,
// and the SDK does not know that yet. The result is then errNotWanted.
func (w *waiter) confirmRepeat(ctx context.Context, ended hold.Claim) error {
	if w.watcher == nil {
		return errNotWanted
	}
	request, cancel := context.WithTimeout(ctx, confirmWithin)
	defer cancel()
	w.heartbeats.send(ctx, request) // the cheapest way to learn of a cancellation
	if ctx.Err() != nil {
		return errNotWanted
	}
	// The lost release may have reached only a minority of the lock masters.
	if err := w.holds.store().Release(ctx, ended, hold.Grant{}); err != nil {
		return err
	}
	if isStarted, _ := w.watcher.IsStarted(request); !isStarted {
		return errNotWanted
	}
	return nil
}

// forgottenAfter is the age from which a repeated hold no longer waits for another hold of its own run.
const forgottenAfter = 30 * time.Second

// checkNotBehindOwnHold fails a repeated hold that could wait forever. In the lost part of its history, the workflow may
// have acquired the same name again, and it releases that hold only after this one. It would not be safe to free the other
// hold, because it may instead belong to a concurrent call.
func (k *holdKeeper) checkNotBehindOwnHold(ctx context.Context) error {
	ref := k.acquired
	if isRepeated := ref.Number != k.header.Hold.Number; !isRepeated {
		return nil
	}
	holders, err := k.store().Holders(ctx, ref.Name, ref.Permits)
	isForgotten := func(h hold.Holder) bool {
		return h.Run.RunID == k.info.WorkflowExecution.RunID && !h.IsStray && h.Age() >= forgottenAfter
	}
	if len(holders) >= ref.Permits && slices.ContainsFunc(holders, isForgotten) {
		return fmt.Errorf("%w %q: Temporal has lost the end of the workflow's history, and another call of the workflow holds that name", errHoldLost, ref.Name)
	}
	return err
}

// releaseUnreported releases a hold whose grant, if there is one, has not reached the workflow.
func (k *holdKeeper) releaseUnreported(ctx context.Context) error {
	for ref := *k.header.Hold; ; ref = ref.successor() {
		_, err := k.store().Find(ctx, k.claimOf(ref))
		hadEnded := errors.Is(err, hold.ErrEnded)
		if err != nil && !hadEnded && !errors.Is(err, hold.ErrNotHeld) {
			return err
		}
		if err := k.store().Release(ctx, k.claimOf(ref), hold.Grant{}); err != nil || !hadEnded {
			return err
		}
	}
}
