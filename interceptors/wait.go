package interceptors

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"go.temporal.io/sdk/temporal"

	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
)

// Why an activity waits. Before its code begins, an attempt may wait for three things:
//
//	status   reason  cause                             function         for at most
//	PAUSED   redis   Redis is away                     waitForRedis     Pause.HoldFor
//	WAITING  slot    the worker's slots are all taken  takeSlot         Pause.HoldFor
//	WAITING  lock    others hold its lock or permit    turn.go          LockWait
//
// A wait uses none of the attempt's start-to-close time: its activitytask.Clock is paused, and asks the server for
// more. The attempt also frees its slot, and sends heartbeats. When the limit above is reached, or the worker
// stops, the worker gives the attempt back to Temporal, which schedules another and does not count this one
// (giveback.go). needs.go says who may wait. Once the code runs, only its calls of stores wait (storecalls.go).

// waitUntilPrepared calls prepare until that succeeds, fails for a reason that waiting does not help, or the
// attempt is given back.
func (a *attempt) waitUntilPrepared(ctx context.Context) error {
	if !a.needsRedis() && a.clock.Waited() < longWait && a.slot.TryTake() {
		return nil
	}
	waiting, interrupt := context.WithCancelCause(a.clock.ForWait(ctx))
	defer interrupt(nil)
	endHeartbeats := a.heartbeats.startIfSlow(ctx, func() { interrupt(errStopping) })
	defer endHeartbeats()
	a.pauseClock(activitytask.ForRedis) // from the start, since it takes seconds to find out that Redis hangs
	defer a.resumeClock()

	for {
		err := a.prepareThroughOutages(waiting)
		if err == nil {
			return nil
		}
		err = a.errorOfWait(waiting, err)
		f := a.faultOf(err)
		if f == nil || f.reaction != givesBack {
			return err
		}
		if a.giveBack(ctx, f, err) {
			return err
		}
		// The server did not take the attempt back. To end now would use it up, so it waits on if it may.
		if !a.asksServer() || !a.mayWaitAfter(err) {
			return err
		}
		if !sleep(waiting, min(a.worker.options.RetryDelay, checkEvery)) {
			return a.errorOfWait(waiting, err)
		}
	}
}

// errRedisIsAway is the error of an attempt that did not try Redis, because the health monitors found it away.
var errRedisIsAway = fmt.Errorf("interceptors: wait: %w", redisstate.ErrUnavailable)

// prepareThroughOutages calls prepare again after each outage, until the attempt has waited for long enough.
func (a *attempt) prepareThroughOutages(ctx context.Context) error {
	if !a.waitsInWorker() {
		return a.prepare(ctx)
	}
	giveUp := time.Now().Add(waitLimit(ctx, a.patience()))
	err := errRedisIsAway
	if !a.redisIsAway() || a.memoryIsEnough() {
		err = a.prepare(ctx)
	}
	for isOutage(err) && a.worker.hasRoomToWait() {
		a.stepAside(activitytask.ForRedis)
		bounded, cancel := context.WithDeadline(ctx, giveUp)
		isBack := a.waitForRedis(bounded)
		cancel()
		if !isBack {
			return err
		}
		err = a.prepare(ctx)
	}
	return err
}

// checkEvery is the mean time between two checks of a waiting attempt whether Redis is available.
// It is random, so that not all continue at the same moment.
const checkEvery = 200 * time.Millisecond

// waitForRedis waits until Redis is not known to be away. It returns false if ctx ends before that.
func (a *attempt) waitForRedis(ctx context.Context) bool {
	a.publish(ctx, notifier.StatusPaused, reasonRedis)
	w := a.worker
	began := time.Now()
	w.waitingForRedis.Add(1)
	w.metrics.ActivitiesHolding.Inc()
	defer func() {
		w.waitingForRedis.Add(-1)
		w.lastOutageWait.Store(time.Now().Unix())
		w.metrics.ActivitiesHolding.Dec()
		w.metrics.ActivityPause.WithLabelValues(telemetry.PauseHold).Add(time.Since(began).Seconds())
	}()

	for {
		if !sleep(ctx, checkEvery/2+rand.N(checkEvery)) {
			return false
		}
		if !a.redisIsAway() {
			return true
		}
	}
}

// takeSlot takes a slot for the author's code. None may be free, because the worker has taken other tasks
// while attempts waited.
func (a *attempt) takeSlot(ctx context.Context) error {
	if a.slot.TryTake() {
		return nil
	}
	a.stepAside(activitytask.ForTurn)
	a.publish(ctx, notifier.StatusWaiting, reasonSlot)
	ctx, cancel := context.WithTimeout(ctx, a.worker.options.Pause.HoldFor)
	defer cancel()
	if err := a.slot.Take(ctx); err != nil {
		return errNoSlot
	}
	return nil
}

// longWait is the wait after which an attempt is paced, and asks whether it is still wanted.
const longWait = time.Second

// pace delays an attempt that has waited, so that such attempts start no faster than the worker's options allow.
func (a *attempt) pace(ctx context.Context, why activitytask.Wait) error {
	starts := activitytask.WorkerOf(ctx).Starts()
	if starts == nil || a.clock.Waited()-a.pacedAt < longWait {
		return nil
	}
	defer func() { a.pacedAt = a.clock.Waited() }()
	if starts.Allow() {
		return nil
	}
	a.stepAside(why)
	a.publish(ctx, notifier.StatusWaiting, reasonSlot)
	if err := starts.Wait(ctx); err != nil {
		return errNoSlot
	}
	return nil
}

// confirmWithin bounds how long an attempt keeps its locks while Temporal does not respond.
const confirmWithin = 10 * time.Second

// isStillWanted asks the server, after a long wait, whether the activity was canceled or its workflow has closed
// meanwhile. An error means that the server did not respond.
func (a *attempt) isStillWanted(ctx context.Context) (bool, error) {
	if a.watcher == nil || a.clock.Waited() < longWait {
		return true, nil
	}
	ctx, cancel := context.WithTimeout(ctx, confirmWithin)
	defer cancel()
	if a.clock.SendsHeartbeats() {
		return a.clock.Heartbeat(ctx)
	}
	return a.watcher.IsWanted(ctx)
}

// awaitCancellation waits until the SDK has learned that the attempt is not wanted. It reports an attempt as
// canceled only then, and throttles the heartbeats from which it learns that.
func (a *attempt) awaitCancellation(ctx context.Context) {
	a.heartbeats.send(ctx, ctx)
	sleep(ctx, heartbeatEvery)
}

// stepAside begins a wait: it takes neither the attempt's time nor a slot.
func (a *attempt) stepAside(why activitytask.Wait) {
	a.pauseClock(why)
	a.slot.Yield()
	if a.asksServer() && !a.clock.Shifted() {
		a.worker.logNotOnClient()
	}
}

// pauseClock pauses the attempt's clock, or changes the reason for that.
func (a *attempt) pauseClock(why activitytask.Wait) {
	endPause := a.clock.Pause(why) // before the last pause ends, so that the clock does not run in between
	a.resumeClock()
	a.endPause = endPause
}

func (a *attempt) resumeClock() {
	if a.endPause != nil {
		a.endPause()
		a.endPause = nil
	}
}

// errorOfWait returns the error of an attempt whose preparation failed with err. If the worker stops, or
// an operator has paused or reset the activity, the attempt ends as if it had waited for long enough.
func (a *attempt) errorOfWait(ctx context.Context, err error) error {
	interruption := context.Cause(ctx)
	switch {
	case interruption == nil:
		return err
	case temporal.IsCanceledError(interruption), errors.Is(interruption, context.DeadlineExceeded):
		return interruption
	case isOutage(err), errors.Is(err, errNoSlot), errors.Is(err, locking.ErrNotAcquired):
		return err
	case a.needsLocks(), a.queue.isLimited():
		return fmt.Errorf("%w: %w", locking.ErrNotAcquired, err)
	}
	return fmt.Errorf("%w: %w", redisstate.ErrUnavailable, err)
}

// mayWaitAfter reports whether the options let an attempt wait for what err says it lacks.
func (a *attempt) mayWaitAfter(err error) bool {
	switch {
	case isOutage(err):
		return a.waitsInWorker()
	case errors.Is(err, locking.ErrNotAcquired):
		return a.worker.options.LockWait > 0
	}
	return true
}

// shortestWait keeps the halves of waitLimit from getting ever smaller.
const shortestWait = 10 * time.Millisecond

// waitLimit shortens the limit of a wait, so that the code keeps half of the attempt's remaining time. That
// matters only if the attempt gets no more time for its waits: otherwise ctx has no deadline.
func waitLimit(ctx context.Context, limit time.Duration) time.Duration {
	deadline, bounded := ctx.Deadline()
	if !bounded {
		return limit
	}
	return min(limit, max(time.Until(deadline)/2, shortestWait))
}

// sleep reports whether the time has passed before ctx ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
