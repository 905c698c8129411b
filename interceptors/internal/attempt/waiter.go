package attempt

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"go.temporal.io/sdk/temporal"

	"github.com/compozy/temporal-redis/interceptors/internal/waitlist"
	"github.com/compozy/temporal-redis/internal/bridge/configctx"
	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/internal/uses"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
)

// waiter waits for what the user's code needs, and holds it. Before its code starts, an attempt may wait for:
//
//	status   reason  cause                               function                for at most
//	PAUSED   redis   Redis is unavailable                waitForRedis            briefOutage, or Pause.HoldFor
//	none             its hold has canceled activities    waitForCanceled         callheader.CancelGrace
//	WAITING  slot    too many start after a wait         pace
//	WAITING  lock    its task queue has no free permit   queuePermit.claim       LockWait
//	WAITING  slot    the worker has no free slot         takeSlot                Pause.HoldFor
//	WAITING  lock    others hold its lock or permit      locker.acquire          LockWait
//
// A wait uses none of the attempt's start-to-close timeout: its activitytask.Clock is paused, and asks the server for
// more time. The attempt also frees its slot, and sends heartbeats. When the limit above is reached, when its turn
// is far off (turnwait.go), or when the worker stops, the attempt is requeued (requeuer.go).
//
// Only one goroutine at a time may use the fields that change. That is the goroutine of ExecuteActivity, except while it
// is blocked in queuePermit.claim. A timer's goroutine then uses them, and claim waits for that goroutine before it returns.
type waiter struct {
	*call
	status     *reporter
	heartbeats *heartbeater
	watcher    *activitytask.Watcher // nil if there is no Temporal server to query
	requeuer   *requeuer
	spans      waitSpans

	config *redisstate.Config // the activity's config; nil if none is loaded
	queue  queuePermit
	slot   activitytask.Slot
	locks  *locker
	holds  holdKeeper

	endPause func() // resumes the attempt's clock; nil unless pauseClock has paused it
	// confirmedAt is how long the attempt had waited when Temporal last confirmed that it should still run.
	confirmedAt time.Duration
	// pacedAt is how long the attempt had waited when it last passed the worker's rate limit (see pace).
	pacedAt time.Duration

	hadSlowCall   atomic.Bool // a Redis call of the activity's code took longer than slowCall
	watchesOutage atomic.Bool // storeWaiter.publishRunningAfterOutage is running
}

func newWaiter(ctx context.Context, c *call, status *reporter) *waiter {
	w := &waiter{
		call:       c,
		status:     status,
		heartbeats: newHeartbeater(c.sdk, c.clock, c.info),
		requeuer:   &requeuer{call: c, arrived: time.Now()},
		spans:      waitSpans{call: c},
		queue:      queuePermit{queueLimit: c.queueLimit},
		locks:      newLocker(c),
		holds:      holdKeeper{call: c},
	}
	if c.isFromServer() {
		w.watcher = activitytask.NewWatcher(c.sdk.GetClient(ctx).WorkflowService(), c.info)
		w.slot = activitytask.WorkerOf(ctx).Slot(c.info.TaskQueue)
	}
	return w
}

// errRetryTurn is the result of a step after which the attempt has to release everything, and call takeTurn again.
// prepare handles this error, and never returns it.
var errRetryTurn = errors.New("the attempt has to start over")

// takeTurn waits for everything that the attempt must hold before its code starts. It takes the permit of the task
// queue and a slot, and only then the locks. If it has to wait for a lock, it frees the permit and the slot, and takes
// them again afterwards.
//
// Three nested loops retry takeTurn. From the innermost to the outermost, they are prepare after errRetryTurn,
// prepareThroughOutages after an outage, and waitUntilPrepared if the server does not allow a requeue.
func (w *waiter) takeTurn(ctx context.Context, wait *turnWait) error {
	if w.holds.isReleaseActivity() { // releasing a hold needs no lock, permit or slot
		return w.holds.releaseHold(ctx)
	}
	if isFound, err := w.findExistingHold(ctx); isFound || err != nil { // an earlier attempt may have acquired it
		return err
	}
	if err := w.pace(ctx, activitytask.ForRedis); err != nil {
		return err
	}
	// Ask Temporal before taking a slot or a lock, so that neither is idle during the request.
	if err := w.checkStillWanted(ctx); err != nil {
		return err
	}
	if err := wait.takePermit(ctx); err != nil {
		return err
	}
	if err := w.takeSlot(ctx); err != nil {
		return err
	}
	if err := w.regainPermits(ctx, wait); err != nil {
		return err
	}
	if err := wait.takeLocks(ctx); err != nil {
		return err
	}
	if err := w.retakeSlot(ctx); err != nil {
		return err
	}
	if err := w.holds.check(ctx); err != nil {
		return err
	}
	if err := w.checkStillWanted(ctx); err != nil {
		return err
	}
	if !w.locks.mayStart() || !w.queue.mayStart() {
		return errRetryTurn
	}
	if w.wouldHoldWhilePaused(ctx) {
		return errWorkflowPaused
	}
	wait.observe()
	return w.holds.turnLeaseIntoHold(ctx, w.locks) // the acquiring step of RunLocked turns its lease into a hold
}

// waitUntilPrepared calls prepare until it succeeds, fails with an error that waiting does not fix, or the attempt
// is requeued.
func (w *waiter) waitUntilPrepared(ctx context.Context) error {
	defer w.spans.addRequeues(ctx, w.requeuer)
	if !w.needsRedis() && w.clock.Waited() < longWait && w.slot.TryTake() {
		return nil
	}
	defer w.spans.end()
	waiting, interrupt := context.WithCancelCause(telemetry.OfPlugin(w.clock.ForWait(ctx)))
	defer interrupt(nil)
	// Suspend the attempt's timeout before the first request, because it takes seconds to find out that Redis hangs.
	w.pauseClock(activitytask.ForRedis)
	defer w.resumeClock()
	stopHeartbeats := w.heartbeats.startIfSlow(ctx, func() { interrupt(errStopping) })
	defer stopHeartbeats()

	for {
		err := w.prepareThroughOutages(waiting)
		if err == nil {
			return nil
		}
		err = w.errorOfWait(waiting, err)
		f := faultOf(w.call, err)
		if f == nil || f.reaction != requeues {
			return err
		}
		couldWait := waiting.Err() == nil && w.clock.IsExtendable() && w.mayWaitAfter(err) && w.worker.hasRoomToWait()
		if isRequeued := w.requeuer.ensureRequeued(ctx, f, err, couldWait); isRequeued {
			return err
		}
		// The server did not allow the requeue. Returning now would count as an attempt, so keep waiting in the worker if
		// the options allow that.
		keepsWaiting := w.mayAskForTime() && w.mayWaitAfter(err)
		if !keepsWaiting {
			return err
		}
		if !backoff.Sleep(waiting, min(w.worker.options.RetryDelay, checkEvery)) {
			return w.errorOfWait(waiting, err)
		}
	}
}

// checkNotInterrupted returns an error if the attempt was canceled in the last steps of its wait, for example by the
// response to the wait's last heartbeat. An attempt that has not waited starts in any case, as it does without the
// plugin. The activities that acquire and release a hold have done their work by now, so they return their result even
// if they were canceled.
func (w *waiter) checkNotInterrupted(ctx context.Context) error {
	if ctx.Err() == nil || w.clock.Waited() == 0 || w.holds.isOwnStep() {
		return nil
	}
	return w.errorOfWait(ctx, ctx.Err())
}

// errUnavailable is the error of an attempt that did not try Redis, because the health monitors found it unavailable.
var errUnavailable = fmt.Errorf("interceptors: wait: %w", redisstate.ErrUnavailable)

// prepareThroughOutages calls prepare again after each outage, until the attempt has waited for long enough.
func (w *waiter) prepareThroughOutages(ctx context.Context) error {
	if !w.waitsInWorker() {
		return w.prepare(ctx)
	}
	err := errUnavailable
	if !w.redisIsUnavailable() || w.needsOnlyCachedConfig() {
		err = w.prepare(ctx)
	}
	since := time.Now()
	giveUp := since.Add(waitLimit(ctx, w.worker.options.Pause.HoldFor))
	leaves := func() bool { return w.requeuer.leavesOutage(since) }
	for isOutage(err) && w.worker.hasRoomToWait() && !leaves() {
		w.startWait(activitytask.ForRedis)
		w.spans.note(ctx, subjectRedis, w.requeuer.arrived)
		if _, isOfLock := errors.AsType[*requestError](err); isOfLock {
			w.worker.host.CheckMasters(ctx) // the monitors may not see the commands of the program's own client
		}
		bounded, cancel := context.WithDeadline(ctx, giveUp)
		isAvailable := w.waitForRedis(bounded, leaves)
		cancel()
		if !isAvailable {
			return err
		}
		for !w.clock.MayResume() {
			if !backoff.Sleep(ctx, backoff.Jitter(checkEvery)) {
				return err
			}
		}
		err = w.prepare(ctx)
	}
	return err
}

// checkEvery is the mean interval at which a waiting attempt checks whether Redis is available. The interval is
// random, so that attempts do not all resume at the same moment.
const checkEvery = 200 * time.Millisecond

// waitForRedis waits until Redis is not known to be unavailable. It returns false if ctx is done before that, or
// if leaves returns true. Any goroutine may call it.
func (w *waiter) waitForRedis(ctx context.Context, leaves func() bool) bool {
	return w.pauseWhile(ctx, w.redisIsUnavailable, leaves)
}

// pauseWhile is waitForRedis with another test for the outage.
func (w *waiter) pauseWhile(ctx context.Context, isUnavailable, leaves func() bool) bool {
	w.status.publish(ctx, notifier.StatusPaused, reasonRedis)
	worker := w.worker
	started := time.Now()
	worker.waitingForRedis.Add(1)
	worker.metrics.ActivitiesHolding.Inc()
	defer func() {
		worker.waitingForRedis.Add(-1)
		worker.lastOutageWait.Store(time.Now().Unix())
		worker.metrics.ActivitiesHolding.Dec()
		worker.metrics.ActivityPause.WithLabelValues(telemetry.PauseHold).Add(time.Since(started).Seconds())
	}()

	for backoff.Sleep(ctx, backoff.Jitter(checkEvery)) {
		if !isUnavailable() {
			return true
		}
		if leaves() {
			break
		}
	}
	return false
}

// prepare loads the activity's config, and acquires its slot, locks and permits. The config comes first: it may have to
// be regenerated, which must not happen while the attempt holds a lock or permit. After an error, the attempt holds no
// lock and no permit.
func (w *waiter) prepare(ctx context.Context) (err error) {
	if err := w.loadConfig(ctx); err != nil {
		return err
	}
	if w.locks.locks, w.locks.limits, err = w.wantedLocks(ctx); err != nil {
		return err
	}
	w.awaited = w.locks.ids()
	if err := w.holds.validate(w.locks.locks, w.locks.limits); err != nil {
		return err
	}
	if err := w.waitForCanceled(ctx); err != nil {
		return err
	}
	wait := &turnWait{waiter: w, asked: time.Now(), giveUp: time.Now().Add(waitLimit(ctx, w.worker.options.LockWait))}
	defer func() { wait.end(err) }()
	w.locks.onWait = func(ticket *waitlist.Ticket, turn waitlist.Turn) error { return wait.checkLine(ctx, ticket, turn) }

	for ctx.Err() == nil {
		err := w.takeTurn(ctx, wait)
		if err == nil {
			return nil
		}
		w.release(ctx)
		switch {
		case errors.Is(err, errRetryTurn):
		case errors.Is(err, errNotWanted):
			w.awaitCancellation(ctx)
		case !wait.retriesAfter(ctx, err):
			return err
		}
	}
	return ctx.Err()
}

var errNoRef = errors.New("the policy requires a config, but the call has no ref; " +
	"schedule it with temporalredis.WithConfig, or set Policy.Config to Default")

// loadConfig reads the config that the activity's header refers to, unless an earlier call has already loaded it.
func (w *waiter) loadConfig(ctx context.Context) error {
	if !w.needsConfig() || w.config != nil {
		return nil
	}
	if w.header.Ref == nil {
		return w.policyError(errNoRef)
	}
	ctx = context.WithValue(ctx, configctx.SourceTimeout{}, w.functionTimeout(ctx))
	ctx = uses.NewContext(ctx, uses.Run{}) // the workflow has recorded this use, once for all its activities
	config, err := w.res.Store.Get(ctx, w.header.Ref.Key())
	if rediserr.IsUnknownReply(err) { // an unrecognized reply does not prove the config invalid, so let Temporal retry
		return err
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errConfig, err)
	}
	w.config = &config
	return nil
}

// readyGrace is how long an attempt that has waited for its locks keeps them while it has no slot.
const readyGrace = time.Second

var errNotWanted = errors.New("the server no longer wants the attempt")

// release releases the attempt's locks and permits.
func (w *waiter) release(ctx context.Context) {
	w.queue.release()
	w.locks.release(ctx)
	w.holds.stopChecks(ctx)
}

// takeSlot takes a slot for the user's code. None may be free, because the worker has taken other tasks while
// attempts waited.
func (w *waiter) takeSlot(ctx context.Context) error {
	if w.slot.TryTake() {
		return nil
	}
	w.startWait(activitytask.ForTurn)
	w.spans.note(ctx, subjectSlot, time.Now())
	w.status.publish(ctx, notifier.StatusWaiting, reasonSlot)
	ctx, cancel := context.WithTimeout(ctx, w.worker.options.Pause.HoldFor)
	defer cancel()
	if err := w.slot.Take(ctx); err != nil {
		return errNoSlot
	}
	return nil
}

// retakeSlot takes a slot again, because an attempt frees its slot while it waits for a lock. It also waits until the
// worker's rate limit allows the start. It fails if that takes longer than readyGrace, because others may be able to use
// the locks.
func (w *waiter) retakeSlot(ctx context.Context) error {
	if !w.mustBePaced(ctx) && w.slot.TryTake() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, readyGrace)
	defer cancel()
	if w.pace(ctx, activitytask.ForTurn) != nil || w.slot.Take(ctx) != nil {
		return errRetryTurn
	}
	return nil
}

// longWait is how long an attempt must have waited before its start is rate limited, and before it asks Temporal
// whether the activity is still wanted.
const longWait = time.Second

// pace delays an attempt that has waited, so that such attempts start no faster than the worker's options allow.
func (w *waiter) pace(ctx context.Context, why activitytask.Wait) error {
	if !w.mustBePaced(ctx) {
		return nil
	}
	if starts := activitytask.WorkerOf(ctx).Starts(); !starts.Allow() {
		w.startWait(why)
		w.spans.note(ctx, subjectSlot, time.Now())
		w.status.publish(ctx, notifier.StatusWaiting, reasonSlot)
		if err := starts.Wait(ctx); err != nil {
			return errNoSlot
		}
	}
	w.pacedAt = w.clock.Waited()
	return nil
}

func (w *waiter) mustBePaced(ctx context.Context) bool {
	return activitytask.WorkerOf(ctx).Starts() != nil && w.clock.Waited()-w.pacedAt >= longWait
}

// confirmWithin bounds how long an attempt keeps its locks while Temporal does not respond.
const confirmWithin = 10 * time.Second

// checkStillWanted asks the server, after each long wait, whether it still wants the attempt. It returns errNotWanted
// if the activity was canceled or its workflow has closed, and errRetryTurn if the server did not respond.
//
// Once Temporal has failed to respond, this worker's attempts release their locks before they ask. Otherwise each
// attempt would hold its locks for confirmWithin, and block the workers that can reach Temporal.
func (w *waiter) checkStillWanted(ctx context.Context) error {
	if w.watcher == nil || w.clock.Waited()-w.confirmedAt < longWait {
		return nil
	}
	if len(w.locks.held) > 0 && w.worker.lostTemporal.Load() {
		return errRetryTurn
	}
	bounded, cancel := context.WithTimeout(ctx, confirmWithin)
	defer cancel()
	ask := w.watcher.IsWanted
	if w.clock.SendsHeartbeats() {
		ask = w.heartbeats.sendDirectly
	}
	isWanted, err := ask(bounded)
	if ctx.Err() == nil {
		w.worker.lostTemporal.Store(err != nil)
	}
	switch {
	case isWanted:
		w.confirmedAt = w.clock.Waited()
		return nil
	case err == nil:
		return errNotWanted
	}
	return errRetryTurn
}

// errWorkflowPaused requeues the attempt. Temporal dispatches the retries of a paused workflow, so the next attempt
// checks again.
var errWorkflowPaused = fmt.Errorf("%w: the workflow is paused", locking.ErrNotAcquired)

// wouldHoldWhilePaused reports whether the attempt acquires a hold for a workflow that an operator has paused during a
// long wait. That workflow could neither use nor release the hold.
func (w *waiter) wouldHoldWhilePaused(ctx context.Context) bool {
	hasWaited := w.clock.Waited() >= longWait || w.info.Attempt > 1
	if !w.holds.isAcquireActivity() || w.watcher == nil || !hasWaited {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, readyGrace)
	defer cancel()
	return w.watcher.IsWorkflowPaused(ctx)
}

// awaitCancellation sends a heartbeat and sleeps, to let the SDK find out that Temporal has canceled the attempt. The
// SDK reports an attempt as canceled only after the response to a heartbeat has said so. That can take a while, because
// the SDK throttles heartbeats.
func (w *waiter) awaitCancellation(ctx context.Context) {
	w.heartbeats.send(ctx, ctx) // the heartbeat needs no timeout of its own
	backoff.Sleep(ctx, heartbeatEvery)
}

// startWait suspends the attempt's timeout and frees its slot, because the attempt is about to wait.
func (w *waiter) startWait(why activitytask.Wait) {
	w.pauseClock(why)
	w.slot.Yield()
	if w.mayAskForTime() && !w.clock.HasConnection() {
		w.worker.logNotOnClient()
	}
}

// pauseClock stops counting time against the attempt's timeout. If the clock is already paused, only the reason for the
// pause changes.
func (w *waiter) pauseClock(why activitytask.Wait) {
	// Start the new pause before ending the previous one, so that the clock does not run in between.
	endPause := w.clock.Pause(why)
	w.resumeClock()
	w.endPause = endPause
}

func (w *waiter) resumeClock() {
	if w.endPause != nil {
		w.endPause()
		w.endPause = nil
	}
}

// errorOfWait returns the error of an attempt whose preparation failed with err. If the worker stops, or an operator
// has paused or reset the activity, the attempt is requeued as if its wait had timed out.
func (w *waiter) errorOfWait(ctx context.Context, err error) error {
	interruption := context.Cause(ctx)
	switch {
	case interruption == nil:
		return err
	case temporal.IsCanceledError(interruption), errors.Is(interruption, context.DeadlineExceeded):
		return interruption
	case isOutage(err), errors.Is(err, errNoSlot), errors.Is(err, locking.ErrNotAcquired):
		return err
	case w.needsLease():
		return fmt.Errorf("%w: %w", locking.ErrNotAcquired, err)
	}
	return fmt.Errorf("%w: %w", redisstate.ErrUnavailable, err)
}

// mayWaitAfter reports whether the options let an attempt wait after this error.
func (w *waiter) mayWaitAfter(err error) bool {
	switch {
	// Failing the attempt does no harm, because the activity that acquires a hold has unlimited attempts.
	case errors.Is(err, errWorkflowPaused):
		return false
	case isOutage(err):
		return w.waitsInWorker()
	case errors.Is(err, locking.ErrNotAcquired):
		return w.worker.options.LockWait > 0
	}
	return true
}

// isOutage reports whether err is a transient error of Redis, or means that this worker has closed its connection.
func isOutage(err error) bool {
	return rediserr.IsTransient(err) || errors.Is(err, redisstate.ErrClosed)
}

// shortestWait is the lowest result of waitLimit, whose results would otherwise keep halving as the deadline nears.
const shortestWait = 10 * time.Millisecond

// waitLimit shortens the limit of a wait, so that the code keeps half of the attempt's remaining time. That matters
// only if the activity's timeouts are not extended during waits. If they are, ctx has no deadline.
func waitLimit(ctx context.Context, limit time.Duration) time.Duration {
	deadline, bounded := ctx.Deadline()
	if !bounded {
		return limit
	}
	return min(limit, max(time.Until(deadline)/2, shortestWait))
}
