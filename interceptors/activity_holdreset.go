package interceptors

import (
	"cmp"
	"context"
	"errors"

	"github.com/compozy/temporal-redis/interceptors/internal/waitlist"
	"github.com/compozy/temporal-redis/internal/bridge/hold"
)

// A run that was reset to a step inside RunLimited has the grant of the old run in its history, and no permit. Its
// activities take a permit under the new run's claim. They share that permit, and the release frees whatever that
// claim has got.

// regainPermits waits until a run that was reset has a permit for each RunLimited around the activity.
func (w *waiter) regainPermits(ctx context.Context, wait *turnWait) error {
	for _, ref := range w.holds.lostToReset() {
		if ref.isLock() { // another holder may have changed the data, so check fails the activity
			continue
		}
		err := w.regainPermit(ctx, wait, ref)
		if errors.Is(err, hold.ErrNotHeld) {
			return errRetryTurn
		}
		if err != nil && !errors.Is(err, errHasPermit) {
			return err
		}
	}
	return nil
}

// lostToReset returns the holds around the activity if its run was reset. The activity that acquires a nested hold has
// them too: to take an outer permit after an inner hold would reverse the user's order, and could deadlock.
func (k *holdKeeper) lostToReset() []holdRef {
	around := cmp.Or(k.header.Holds, k.header.Around)
	if around == nil || !k.isFromServer() {
		return nil
	}
	if original := around.OriginalRun; original == "" || original == k.info.WorkflowExecution.RunID { // version 0.6 did not send it
		return nil
	}
	return around.Inside
}

// errHasPermit ends the wait for a permit that the run has got, or no longer needs.
var errHasPermit = errors.New("the run needs no further permit")

func (w *waiter) regainPermit(ctx context.Context, wait *turnWait, ref holdRef) error {
	lacksPermit := func() error {
		_, err := w.holds.store().Find(ctx, w.holds.claimOf(ref))
		switch {
		case errors.Is(err, hold.ErrNotHeld):
			return nil
		case err == nil, errors.Is(err, hold.ErrEnded):
			return errHasPermit
		}
		return err
	}
	if err := lacksPermit(); err != nil {
		return err
	}

	permits := newLocker(w.call)
	permits.limits = ref.named().Limits
	permits.owner.Task = "" // the workflow is the holder
	permits.onWait = func(ticket *waitlist.Ticket, turn waitlist.Turn) error {
		if err := lacksPermit(); err != nil { // another activity of the run may have got it
			return err
		}
		return wait.checkLine(ctx, ticket, turn)
	}
	if err := permits.acquire(ctx, wait.giveUp); err != nil {
		return err
	}
	// If another activity of the run has got a permit for this hold at the same moment, keepAs frees that permit.
	_, err := w.holds.keepAs(ctx, ref, permits.leases()[0])
	return err
}
