package attempt

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/compozy/temporal-redis/interceptors/internal/waitlist"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/notifier"
)

// turnWait is one wait of an attempt for its locks and permits. It publishes the wait, and decides when the
// attempt is requeued.
type turnWait struct {
	*waiter
	asked  time.Time // when the attempt first requested its locks and permits
	giveUp time.Time // when Options.LockWait expires

	// unknown counts the unrecognized error replies to requests for failedName, to limit their retries.
	unknown    rediserr.UnknownRetries
	failedName limits.ID // the lock or limit whose request last got an unknown reply
	started    time.Time // when the wait began; zero before that, and again after errMissedTurn
	// hasStalled means that the attempt had to release its locks, because permits of its task queue rarely become free.
	hasStalled bool
	waitsFor   blocker // what the attempt was last found to be waiting for
	// stopCounted removes the attempt from the waiters that `temporal-redis limits` shows. It is nil while the attempt
	// is not counted.
	stopCounted func(requeuedFor time.Duration)
}

// takePermit waits for a permit of the task queue, if the attempt needs one.
func (t *turnWait) takePermit(ctx context.Context) error {
	return t.queue.claim(ctx, func(why blocker) error {
		if err := t.checkQueue(ctx, why); err != nil || time.Now().Before(t.giveUp) {
			return err
		}
		return &waitError{why: why}
	})
}

// idleHold is how long an attempt may keep its locks while it waits for a permit of its task queue. Then it releases
// the locks, because activities of other task queues may need them. The check runs every recheckEvery, so the locks are
// unused for under 3 s.
//
// The attempt also releases its locks if another attempt has waited that long for a permit. Otherwise the waiters of
// all workers would take turns holding a lock without using it. A used-up token budget delays every start, so an
// attempt keeps its locks only if the budget refills within readyGrace.
const idleHold = 2 * time.Second

var errMissedTurn = errors.New("no permit of the task queue has become free in time")

// takeLocks waits until the attempt holds its locks and the permits of WithLimit. If the attempt has released the
// permit of its task queue during that wait, takeLocks acquires that permit again.
func (t *turnWait) takeLocks(ctx context.Context) error {
	for {
		if err := t.locks.acquire(ctx, t.giveUp); err != nil || t.queue.tryClaim() {
			return err
		}
		err := t.takePermitWithLocks(ctx)
		if !errors.Is(err, errMissedTurn) {
			return err
		}

		// LongestWait is updated with a delay and can be too low, so compare it with only half of idleHold.
		t.hasStalled = t.queue.pool.LongestWait() >= idleHold/2
		leaveLines := t.locks.releaseButStayInLine(ctx, t.queue.blocker())
		err = t.takePermit(ctx)
		leaveLines()
		if err != nil {
			return err
		}
		t.started = time.Time{}
	}
}

// takePermitWithLocks waits for a permit of the task queue while the attempt holds its locks. It fails with
// errMissedTurn if the locks would be idle for long.
func (t *turnWait) takePermitWithLocks(ctx context.Context) error {
	// Check the token debt now, and not only during the wait below. Otherwise many waiters in a row would each keep the
	// lock idle until their first check.
	if t.queue.blocker().hasLongDebt() {
		return errMissedTurn
	}
	since := time.Now()
	return t.queue.claim(ctx, func(why blocker) error {
		lacksTokens := t.queue.pool.IsPaced(t.queue.task) || why.hasLongDebt()
		if lacksTokens || max(time.Since(since), t.queue.pool.LongestWait()) >= idleHold {
			return errMissedTurn
		}
		return t.checkQueue(ctx, why)
	})
}

// checkLine publishes the attempt's wait for a lock or limit, and decides whether it continues. It is called about once
// a second. It returns an error if the attempt has to wait in another way: for Redis, or in Temporal.
func (t *turnWait) checkLine(ctx context.Context, ticket *waitlist.Ticket, turn waitlist.Turn) error {
	why, _ := turn.Blocker.(blocker)
	if err := t.startOrContinue(ctx, why); err != nil {
		return err
	}
	maxDelay := t.requeuer.maxEarlyDelay()
	isScarce := t.hasStalled || (turn.IsFirst && t.clock.Requeued() == 0 && t.queue.hasPermit() && t.queue.pool.IsScarce())
	keepsPermit := (maxDelay == 0 || isScarce) && time.Since(t.started) < permitGrace
	if !keepsPermit {
		t.queue.release() // an activity of another tenant may be able to start
	}
	t.holds.sweep(ctx, why)
	// In tests, detect a holder that releases only when the test's clock advances. Such a holder has only one of the
	// two fields: testsuite's HoldLock sets only Task, and RunLocked only WorkflowID.
	holder := why.waiting.Owner
	heldInVirtualTime := t.header.InTestEnv && (holder.Task == "") != (holder.WorkflowID == "")
	// The first waiter in this line may itself be waiting for a permit of the task queue. The locks that this attempt
	// already holds are then unused too, so requeue the attempt after idleHold to free them.
	keepsLocksIdle := why.id.Kind == limits.Queue && len(t.locks.held) > 0 && time.Since(t.started) >= idleHold
	requeuesEarly := maxDelay > 0 && (turn.IsFar || keepsLocksIdle)
	t.publishInLine(ctx, ticket, turn, requeuesEarly)

	switch {
	case requeuesEarly:
		return &waitError{why: why, delay: min(turn.Delay, maxDelay), ticket: ticket}
	// Requeue the attempt, because a test environment's clock does not advance while an attempt runs.
	case heldInVirtualTime:
		return &waitError{why: why}
	case !time.Now().Before(t.giveUp):
		return &waitError{why: why}
	}
	return nil
}

// permitGrace is how long an attempt keeps the permit of its task queue while it waits for a lock or limit. Most
// attempts release the permit immediately, but there are two exceptions. The first is an attempt that cannot be
// requeued: the worker would use the freed permits to take the whole backlog, and could not return it to Temporal. The
// second is a task queue whose permits rarely become free: an activity with a busy lock would never hold the lock and a
// permit together.
const permitGrace = 1200 * time.Millisecond

// checkQueue decides whether an attempt keeps waiting in the worker for a permit of its task queue. It returns an error
// if the attempt has to wait for Redis or in Temporal instead.
func (t *turnWait) checkQueue(ctx context.Context, why blocker) error {
	if err := t.startOrContinue(ctx, why); err != nil {
		return err
	}
	t.status.publishEvent(ctx, why.event(false))
	// While the queue limit is paused, requeue the attempts that gave up their permits to wait for a lock or limit.
	// Otherwise they would all start when the pause ends, ahead of the backlog. A token budget needs no requeue,
	// because it starts most of them gradually.
	isStopped := why.state.Reason != limits.Budget && why.isStoppedFor(readyGrace)
	if isStopped && t.queue.task.HadPermit && t.requeuer.maxEarlyDelay() > 0 {
		return &waitError{why: why}
	}
	return nil
}

// retriesAfter reports whether err is an unrecognized error reply from Redis that should be retried, and sleeps briefly
// if so. The number of retries is limited. A long wait sends many requests, so the count starts over whenever a request
// for the same lock or limit works. Requests for other names do not reset the count, or a permanent error for the
// second of two locks would be retried forever.
func (t *turnWait) retriesAfter(ctx context.Context, err error) bool {
	if failed, ok := errors.AsType[*requestError](err); ok {
		t.failedName = failed.name
	}
	return t.unknown.Wait(ctx, err)
}

// startOrContinue records what the attempt is waiting for, suspends its timeout and frees its slot. It returns
// errUnavailable if the real cause of the wait is a Redis outage.
func (t *turnWait) startOrContinue(ctx context.Context, why blocker) error {
	if t.redisIsUnavailable() && (t.waitsInWorker() || why.state.Reason == limits.Unavailable) {
		return errUnavailable
	}
	if why.id == t.failedName { // a request for the name that had failed has now worked, so reset the count of failures
		t.unknown = rediserr.UnknownRetries{}
		t.failedName = limits.ID{}
	}
	t.spans.note(ctx, subjectOf(why), t.asked)
	if t.started.IsZero() {
		t.started = time.Now()
	}
	if why.state.Reason == limits.Unavailable {
		t.startWait(activitytask.ForRedis)
	} else {
		t.startWait(activitytask.ForTurn)
	}
	// Waiters for a hold do not slow a throttled worker's polls, unless they have a heartbeat timeout. Hundreds of those
	// would time out.
	if why.isHold() && t.info.HeartbeatTimeout == 0 {
		t.slot.YieldToHold()
	}
	if view := t.locks.view; view != nil && (t.stopCounted == nil || why.id != t.waitsFor.id) {
		t.end(nil)
		t.stopCounted = view.Reporter().CountWaiter(why.id, t.locks.rank.Run+"/"+t.locks.rank.ID, t.info.ScheduledTime)
	}
	t.waitsFor = why
	return nil
}

// end stops counting the attempt as waiting in this worker. err is the error that ended the wait, or nil.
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

// observe records how long the activity has waited for the locks and permits of WithLimit that it holds now. After
// requeues, the wait is measured from when the activity was scheduled. If an earlier attempt has run the activity's
// code, that would include its running time, so only this attempt's wait counts.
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

// A WAITING event can name the holder of the lock, but then has to be published again whenever the holder changes. To
// limit these events, only the first few waiters (front) name the holder if more than shortLine are waiting.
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

	// After a requeue by another worker this worker does not know what was last published. The last status is still
	// WAITING, unless the code has run since, or there was an outage.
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
	state   limits.State    // set if the attempt waits for a limit
	waiting locking.Waiting // zero if the attempt has not asked Redis for a lock or permit
}

// isHold reports whether a workflow holds the lock, or the oldest permit of the limit. An activity would have a Task.
func (b blocker) isHold() bool { return b.waiting.Owner.Task == "" && b.waiting.Owner.WorkflowID != "" }

// isStoppedFor reports whether the limit lets nothing start for longer than d.
func (b blocker) isStoppedFor(d time.Duration) bool {
	isPausedUntilReset := b.state.Reason == limits.Paused && b.state.NotBefore.IsZero()
	return isPausedUntilReset || time.Until(b.state.NotBefore) > d
}

// hasLongDebt reports whether the token budget lets nothing start for longer than readyGrace.
func (b blocker) hasLongDebt() bool {
	return b.state.Reason == limits.Budget && b.isStoppedFor(readyGrace)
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
	delay  time.Duration    // the retry delay, which ends shortly before the attempt's turn; 0 if the turn is near or unknown
	ticket *waitlist.Ticket // the attempt's position in line; nil if delay is 0
}

func (*waitError) Unwrap() error { return locking.ErrNotAcquired }

// Error is what Temporal's UI shows as the last failure. It does not name the holder, which may belong to another tenant:
// after a timeout the workflow gets this text, and can pass it on to anybody.
func (e *waitError) Error() string {
	id := e.why.id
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
	}
	return text
}
