package interceptors

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/internal/waitlist"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/notifier"
)

// turnWait is one wait of an attempt for its locks and permits. It publishes the wait, and decides when the
// attempt is requeued.
type turnWait struct {
	attempt *attempt
	giveUp  time.Time // see Options.LockWait

	began       time.Time                       // zero until the attempt has to wait
	waitsFor    blocker                         // the last reason
	stopCounted func(requeuedFor time.Duration) // not nil while `temporal-redis limits` counts the attempt as a waiter
}

// maxWaitWithPermit is how long an attempt keeps the permit of its task queue while it waits for a lock or limit.
const maxWaitWithPermit = 2 * time.Second

// inLine is called about once a second while the attempt waits in a line. It returns an error if the attempt has
// to wait in another way: for Redis, or in Temporal.
func (w *turnWait) inLine(ctx context.Context, ticket *waitlist.Ticket, turn waitlist.Turn) error {
	a := w.attempt
	why, _ := turn.Blocker.(blocker)
	if err := w.note(why); err != nil {
		return err
	}
	heldByTest := a.env.Again && why.refusal.Owner.Task != "" && why.refusal.Owner.WorkflowID == ""
	keepsPermitTooLong := a.queue.holdsPermit() && time.Since(w.began) >= maxWaitWithPermit-recheckEvery
	maxDelay := a.maxRequeueDelay()
	requeuesEarly := maxDelay > 0 && (turn.IsFar || keepsPermitTooLong)
	w.publishInLine(ctx, ticket, turn, requeuesEarly)

	switch {
	case requeuesEarly:
		return &waitError{why: why, delay: min(turn.Delay, maxDelay), ticket: ticket}
	case heldByTest: // it releases the lock in virtual time, which stands still while an attempt runs
		return &waitError{why: why}
	case !time.Now().Before(w.giveUp):
		return &waitError{why: why}
	case keepsPermitTooLong:
		a.queue.release()
	}
	return nil
}

// forQueue is inLine for an attempt that has arrived without a permit of its task queue.
func (w *turnWait) forQueue(ctx context.Context, why blocker) error {
	if err := w.note(why); err != nil {
		return err
	}
	w.attempt.publishEvent(ctx, why.event(false))
	if !time.Now().Before(w.giveUp) {
		return &waitError{why: why}
	}
	return nil
}

// note starts or continues the wait. It fails if the real reason for it is an outage.
func (w *turnWait) note(why blocker) error {
	a := w.attempt
	if a.waitsInWorker() && a.redisIsAway() {
		return errRedisIsAway
	}
	if w.began.IsZero() {
		w.began = time.Now()
	}
	if why.state.Reason == limits.Unavailable {
		a.stepAside(activitytask.ForRedis)
	} else {
		a.stepAside(activitytask.ForTurn)
	}
	if view := a.locks.view; view != nil && (w.stopCounted == nil || why.id != w.waitsFor.id) {
		w.end(nil)
		w.stopCounted = view.CountWaiter(why.id, a.locks.waiter.ID, a.info.ScheduledTime)
	}
	w.waitsFor = why
	return nil
}

// end ends the wait, which has failed with err unless that is nil.
func (w *turnWait) end(err error) {
	if w.stopCounted == nil {
		return
	}
	var requeuedFor time.Duration
	if wait, isRequeued := errors.AsType[*waitError](err); isRequeued {
		requeuedFor = max(wait.delay, shortestWait)
	}
	w.stopCounted(requeuedFor)
	w.stopCounted = nil
}

// Every waiter that names the holder of a lock publishes an event whenever that changes. So in a long line only
// those at the front do.
const (
	shortLine = 10
	front     = 3
)

// publishInLine publishes WAITING, unless an earlier attempt of the activity has published the same.
func (w *turnWait) publishInLine(ctx context.Context, ticket *waitlist.Ticket, turn waitlist.Turn, requeuesEarly bool) {
	a := w.attempt
	event := w.waitsFor.event(turn.Length <= shortLine || turn.Ahead < front)
	requeued := a.clock.GivenBack()
	try := a.info.Attempt - requeued
	memo := fmt.Sprint(try, *event.Wait)

	// The last attempt may have been on another worker. If none has run and Redis was available, it has waited too.
	isPassingThrough := requeuesEarly && requeued > 0 && try == 1
	if (memo == ticket.Memo || isPassingThrough) && !a.worker.hadOutageLately() {
		a.assumePublished(event)
	}
	a.publishEvent(ctx, event)
	ticket.Memo = memo
}

// blocker is why an attempt waits for its turn.
type blocker struct {
	id      limits.ID
	state   limits.State    // of a limit
	refusal locking.Waiting // zero if the attempt has not asked Redis for a lock or permit
}

// event returns the event WAITING.
func (b blocker) event(withHolder bool) notifier.Event {
	wait := &notifier.Wait{Lock: b.id.Name, Places: b.state.Concurrency}
	if withHolder && wait.Places <= 1 { // of many holders, one says nothing
		wait.Task, wait.WorkflowID, wait.Since = b.refusal.Owner.Task, b.refusal.Owner.WorkflowID, b.refusal.Since
	}
	if b.refusal.GrantsIn > 0 {
		wait.GrantsAt = time.Now().Add(b.refusal.GrantsIn).Round(time.Second)
	}
	return notifier.Event{Status: notifier.StatusWaiting, Reason: reasonLock, Wait: wait}
}

// waitError ends an attempt that continues its wait in Temporal. It is a locking.ErrNotAcquired.
type waitError struct {
	why    blocker
	delay  time.Duration    // until shortly before its turn; 0 if that is near, or not known
	ticket *waitlist.Ticket // nil without a delay
}

func (*waitError) Unwrap() error { return locking.ErrNotAcquired }

// Error is what Temporal's UI shows as the last failure.
func (e *waitError) Error() string {
	id, holder := e.why.id, e.why.refusal.Owner
	kind := "limit"
	if id.Kind == limits.Lock {
		kind = "lock"
	}
	text := fmt.Sprintf("waiting for %s %s", kind, id.Name)
	switch {
	case e.why.refusal.GrantsIn > 0:
		return text + " (lock masters have restarted)"
	case id.Kind != limits.Lock:
		return text + " (" + e.why.state.Why() + ")"
	case holder.WorkflowID != "":
		return fmt.Sprintf("%s, held by %s (%s)", text, holder.WorkflowID, holder.Task)
	}
	return text
}
