package interceptors

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/internal/waitlist"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/notifier"
)

// turnWait is one wait of an attempt for its locks and permits. It publishes the wait, and decides when the
// attempt is requeued.
type turnWait struct {
	*waiter
	asked  time.Time // when the attempt first asked for them
	giveUp time.Time // see Options.LockWait

	unknown     rediserr.UnknownRetries         // since the attempt last waited
	started     time.Time                       // zero until the attempt has to wait
	waitsFor    blocker                         // the last reason
	stopCounted func(requeuedFor time.Duration) // not nil while `temporal-redis limits` counts the attempt as a waiter
}

// checkLine is called about once a second while the attempt waits in a line. It returns an error if the attempt has
// to wait in another way: for Redis, or in Temporal.
func (t *turnWait) checkLine(ctx context.Context, ticket *waitlist.Ticket, turn waitlist.Turn) error {
	why, _ := turn.Blocker.(blocker)
	if err := t.startOrContinue(ctx, why); err != nil {
		return err
	}
	if !t.keepsQueuePermit(turn) {
		t.queue.release() // an activity of another tenant may be able to start
	}
	t.holds.sweep(ctx, why)
	holder := why.waiting.Owner // the test has only a task, and a workflow's hold only a workflow
	heldInVirtualTime := t.env.InTestEnv && (holder.Task == "") != (holder.WorkflowID == "")
	maxDelay := t.requeuer.maxEarlyDelay()
	// A worker serves its own waiters before it polls. On a full queue they would take each free permit, and overtake the
	// priorities and fairness keys of the backlog.
	requeuesEarly := maxDelay > 0 && (turn.IsFar || t.queue.isFull())
	t.publishInLine(ctx, ticket, turn, requeuesEarly)

	switch {
	case requeuesEarly:
		return &waitError{why: why, delay: min(turn.Delay, maxDelay), ticket: ticket}
	case heldInVirtualTime: // which stands still while an attempt runs
		return &waitError{why: why}
	case !time.Now().Before(t.giveUp):
		return &waitError{why: why}
	}
	return nil
}

const (
	// maxWaitWithPermit is the longest that an attempt keeps the permit of its task queue while it waits in a line.
	maxWaitWithPermit = 2 * time.Second
	// keepsPermitEvery is the number of requeues after which an activity may keep a scarce permit again. If all attempts
	// did, a tenant's backlog would occupy the spare permits, and keep them scarce.
	keepsPermitEvery = 4
)

// keepsQueuePermit reports whether the attempt waits with the permit of its task queue until the next check.
func (t *turnWait) keepsQueuePermit(turn waitlist.Turn) bool {
	if !t.queue.hasPermit() || time.Since(t.started)+recheckEvery >= maxWaitWithPermit {
		return false
	}
	if t.requeuer.maxEarlyDelay() == 0 { // the worker would take the whole backlog, and could not return it to Temporal
		return true
	}
	// Otherwise an activity whose lock is always busy would never have both the lock and a permit.
	return turn.IsFirst && t.queue.permit.IsScarce() && t.clock.Requeued()%keepsPermitEvery == 0
}

// checkQueue is checkLine for an attempt that has arrived without a permit of its task queue.
func (t *turnWait) checkQueue(ctx context.Context, why blocker) error {
	if err := t.startOrContinue(ctx, why); err != nil {
		return err
	}
	t.status.publishEvent(ctx, why.event(false))
	if !time.Now().Before(t.giveUp) {
		return &waitError{why: why}
	}
	return nil
}

// afterMissedTurn is for an attempt that has got its locks, and no permit of its task queue within readyGrace. If
// possible it is requeued, so that it does not overtake the backlog. Otherwise it starts over.
func (t *turnWait) afterMissedTurn() error {
	if t.queue.tryClaim() || t.redisIsUnavailable() || t.requeuer.maxEarlyDelay() == 0 {
		return errRetryTurn
	}
	return &waitError{why: t.queue.blocker()}
}

// startOrContinue starts or continues the wait. It fails if the real reason for it is an outage.
func (t *turnWait) startOrContinue(ctx context.Context, why blocker) error {
	if t.redisIsUnavailable() && (t.waitsInWorker() || why.state.Reason == limits.Unavailable) {
		return errUnavailable
	}
	t.unknown = rediserr.UnknownRetries{}
	t.spans.note(ctx, subjectOf(why), t.asked)
	if t.started.IsZero() {
		t.started = time.Now()
	}
	if why.state.Reason == limits.Unavailable {
		t.startWait(activitytask.ForRedis)
	} else {
		t.startWait(activitytask.ForTurn)
	}
	if view := t.locks.view; view != nil && (t.stopCounted == nil || why.id != t.waitsFor.id) {
		t.end(nil)
		t.stopCounted = view.Reporter().CountWaiter(why.id, t.locks.rank.Run+"/"+t.locks.rank.ID, t.info.ScheduledTime)
	}
	t.waitsFor = why
	return nil
}

// end ends the wait, which has failed with err unless that is nil.
func (t *turnWait) end(err error) {
	if t.stopCounted == nil {
		return
	}
	var requeuedFor time.Duration
	if wait, isRequeued := errors.AsType[*waitError](err); isRequeued {
		requeuedFor = max(wait.delay, shortestWait)
	}
	t.stopCounted(requeuedFor)
	t.stopCounted = nil
}

// observe records how long the activity has waited for the locks and permits of WithLimit that it holds now. The time
// at which it was scheduled covers its requeues, but would also cover earlier attempts that have run.
func (t *turnWait) observe() {
	if len(t.locks.held) == 0 {
		return
	}
	since := t.asked
	if requeued := t.clock.Requeued(); requeued > 0 && t.info.Attempt-requeued == 1 {
		since = t.info.ScheduledTime
	}
	t.worker.metrics.ActivityLockWait.Observe(max(time.Since(since), 0).Seconds())
}

// Every waiter that names the holder of a lock publishes an event whenever that changes. So in a long line only
// those at the front do.
const (
	shortLine = 10
	front     = 3
)

// publishInLine publishes WAITING, unless an earlier attempt of the activity has published the same.
func (t *turnWait) publishInLine(ctx context.Context, ticket *waitlist.Ticket, turn waitlist.Turn, requeuesEarly bool) {
	event := t.waitsFor.event(turn.Length <= shortLine || turn.Ahead < front)
	requeued := t.clock.Requeued()
	try := t.info.Attempt - requeued
	memo := fmt.Sprint(try, *event.Wait)

	// After a requeue by another worker there is no memo. The last status is still WAITING, unless the code has run
	// since, or there was an outage.
	isPassingThrough := requeuesEarly && requeued > 0 && try == 1
	if (memo == ticket.Memo || isPassingThrough) && !t.worker.hadRecentOutage() {
		t.status.assumePublished(event)
	}
	t.status.publishEvent(ctx, event)
	ticket.Memo = memo
}

// blocker is why an attempt waits for its turn.
type blocker struct {
	id      limits.ID
	state   limits.State    // of a limit
	waiting locking.Waiting // zero if the attempt has not asked Redis for a lock or permit
}

// event returns the event WAITING.
func (b blocker) event(withHolder bool) notifier.Event {
	wait := &notifier.Wait{Lock: b.id.Name, Places: b.state.Concurrency}
	if withHolder && wait.Places <= 1 { // naming one of many holders would not help
		wait.Task, wait.WorkflowID, wait.Since = b.waiting.Owner.Task, b.waiting.Owner.WorkflowID, b.waiting.Since
	}
	if b.waiting.GrantsIn > 0 {
		wait.GrantsAt = time.Now().Add(b.waiting.GrantsIn).Round(time.Second)
	}
	return notifier.Event{Status: notifier.StatusWaiting, Reason: reasonLock, Wait: wait}
}

// waitError requeues an attempt that continues its wait in Temporal. It wraps locking.ErrNotAcquired.
type waitError struct {
	why    blocker
	delay  time.Duration    // until shortly before its turn; 0 if that is near, or not known
	ticket *waitlist.Ticket // nil without a delay
}

func (*waitError) Unwrap() error { return locking.ErrNotAcquired }

// Error is what Temporal's UI shows as the last failure.
func (e *waitError) Error() string {
	id, holder := e.why.id, e.why.waiting.Owner
	kind := "limit"
	if id.Kind == limits.Lock {
		kind = "lock"
	}
	text := fmt.Sprintf("waiting for %s %s", kind, id.Name)
	switch {
	case e.why.waiting.GrantsIn > 0:
		return text + " (lock masters have restarted)"
	case id.Kind != limits.Lock:
		return text + " (" + e.why.state.Why() + ")"
	case holder.WorkflowID != "" && holder.Task == "":
		return fmt.Sprintf("%s, held by %s", text, holder.WorkflowID)
	case holder.WorkflowID != "":
		return fmt.Sprintf("%s, held by %s (%s)", text, holder.WorkflowID, holder.Task)
	}
	return text
}
