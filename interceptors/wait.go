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

// Before its code begins, an attempt may wait for three things, and its status says for which:
//
//	PAUSED  redis   Redis is away                     waitForRedis, for Pause.HoldFor
//	WAITING slot    the worker's slots are all taken  takeSlot, for Pause.HoldFor
//	WAITING lock    others have its lock or limit     lock, for LockWait
//
// Meanwhile its clock is paused, it has no slot, and it sends heartbeats. After that time, or when the
// worker stops, it is given back: it ends with a retryable error, and does not count.

// waitUntil calls prepare until that succeeds, fails for a reason that waiting does not help, or the
// attempt is given back.
func (a *attempt) waitUntil(ctx context.Context, prepare func(context.Context) error) error {
	if !a.needsRedis() && a.slot.TryTake() {
		return nil
	}
	waiting, interrupt := context.WithCancelCause(a.clock.ForWait(ctx))
	defer interrupt(nil)
	defer a.heartbeatIfSlow(ctx, func() { interrupt(errStopping) })()
	a.pauseClock(activitytask.ForRedis) // a Redis that hangs takes seconds to be found out
	defer func() { a.resume() }()
	for {
		err := a.throughOutages(waiting, prepare)
		if err == nil {
			return nil
		}
		err = a.interrupted(waiting, err)
		f := a.faultOf(err)
		if f == nil || f.reaction != pauses || a.giveBack(ctx, f) {
			return err
		}
		// To end now would use up an attempt, so this one waits for as long as it can.
		if !a.asksServer() || !a.mayWaitAfter(err) {
			return err
		}
		if !sleep(waiting, min(a.worker.options.RetryDelay, checkEvery)) {
			return a.interrupted(waiting, err)
		}
	}
}

// throughOutages calls prepare again after each outage, until the attempt has waited for long enough.
func (a *attempt) throughOutages(ctx context.Context, prepare func(context.Context) error) error {
	if !a.holds() {
		return prepare(ctx)
	}
	giveUp := time.Now().Add(waitLimit(ctx, a.holdFor()))
	err := fmt.Errorf("interceptors: wait: %w", redisstate.ErrUnavailable)
	if !a.mustWait() {
		err = prepare(ctx)
	}
	for isOutage(err) && a.worker.holding.Load() < int64(a.worker.options.Pause.HoldSlots) {
		a.stepAside(activitytask.ForRedis)
		within, cancel := context.WithDeadline(ctx, giveUp)
		back := a.waitForRedis(within)
		cancel()
		if !back {
			break
		}
		err = prepare(ctx)
	}
	return err
}

// An attempt that was given back reaches the same worker again as likely as any other. So that it soon
// finds one that has Redis, its next waits are short. That costs requests, and so holds only for a few.
const (
	shortWaits       = 5   // of one activity
	shortWaitsAtOnce = 100 // attempts of the worker that may wait for Redis
)

// holdFor returns how long the attempt waits for Redis before it is given back.
func (a *attempt) holdFor() time.Duration {
	o, before := &a.worker.options, a.clock.GivenBack()
	if 0 < before && before <= shortWaits && a.worker.holding.Load() < shortWaitsAtOnce {
		return min(o.Pause.HoldFor, o.RetryDelay)
	}
	return o.Pause.HoldFor
}

// shortestWait keeps the halves of waitLimit from getting ever smaller.
const shortestWait = 10 * time.Millisecond

// waitLimit returns limit. A wait has a deadline only if the attempt gets no more time for it, and then it
// leaves the code half of what remains.
func waitLimit(ctx context.Context, limit time.Duration) time.Duration {
	deadline, bounded := ctx.Deadline()
	if !bounded {
		return limit
	}
	return min(limit, max(time.Until(deadline)/2, shortestWait))
}

// pauseClock pauses the attempt's clock, or changes the reason for that.
func (a *attempt) pauseClock(why activitytask.Wait) {
	before := a.resume
	a.resume = a.clock.Pause(why)
	if before != nil {
		before()
	}
}

// stepAside begins a wait: it takes neither the attempt's time nor a slot.
func (a *attempt) stepAside(why activitytask.Wait) {
	a.pauseClock(why)
	a.slot.StepAside()
	if a.asksServer() && !a.clock.Shifted() {
		a.worker.logNotOnClient()
	}
}

// checkEvery is the mean time between two checks of a waiting attempt whether Redis is available.
// It is random, so that not all continue at the same moment.
const checkEvery = 200 * time.Millisecond

// waitForRedis waits until Redis is not known to be away. It returns false if ctx ends before that.
func (a *attempt) waitForRedis(ctx context.Context) bool {
	a.publish(ctx, notifier.StatusPaused, reasonRedis)
	w, began := a.worker, time.Now()
	w.holding.Add(1)
	w.metrics.ActivitiesHolding.Inc()
	defer func() {
		w.holding.Add(-1)
		w.metrics.ActivitiesHolding.Dec()
		w.metrics.ActivityPause.WithLabelValues(telemetry.PauseHold).Add(time.Since(began).Seconds())
	}()
	for sleep(ctx, checkEvery/2+rand.N(checkEvery)) {
		if a.available() {
			return true
		}
	}
	return false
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
	if a.slot.Take(ctx) != nil {
		return errNoSlot
	}
	return nil
}

// interrupted returns the error of an attempt whose preparation failed with err. If the worker stops, or
// an operator has paused or reset the activity, the attempt ends as if it had waited for long enough.
func (a *attempt) interrupted(ctx context.Context, err error) error {
	switch cause := context.Cause(ctx); {
	case cause == nil:
		return err
	case temporal.IsCanceledError(cause), errors.Is(cause, context.DeadlineExceeded):
		return cause
	case isOutage(err), errors.Is(err, errNoSlot):
		return err
	case a.wantsLocks():
		return fmt.Errorf("%w: %w", locking.ErrNotAcquired, err)
	}
	return fmt.Errorf("%w: %w", redisstate.ErrUnavailable, err)
}

// giveBack keeps an attempt that ends by a fault from counting, if its code has not begun and the fault
// passes. It reports whether that worked. The plugin's own activities may run any number of times.
func (a *attempt) giveBack(ctx context.Context, f *fault) bool {
	if f.reaction != pauses || a.codeStarted && !isOwn(a.info.ActivityType.Name) {
		return false
	}
	if a.retryIn > 0 { // it is given back already
		return true
	}
	delay := a.retryDelay(ctx)
	if a.env.Again || a.clock.GiveBack(ctx, f.waitsFor, delay) {
		a.retryIn = delay
	}
	return a.retryIn > 0
}

// retryDelay returns the delay before the next attempt after one that is given back. An attempt that has
// waited needs none, unless its worker stops: the worker's last polls must not get the next one.
func (a *attempt) retryDelay(ctx context.Context) time.Duration {
	waited := time.Since(a.began) >= a.worker.options.RetryDelay
	if waited && !a.env.Again && !a.workerStops(ctx) {
		return shortestWait
	}
	return a.worker.retryDelay(a.info.Attempt)
}

func (a *attempt) workerStops(ctx context.Context) bool {
	select {
	case <-a.outbound.GetWorkerStopChannel(ctx):
		return true
	default:
		return false
	}
}

// asksServer reports whether the attempt asks the Temporal server for more time and more attempts.
func (a *attempt) asksServer() bool {
	run := a.info.WorkflowExecution
	return a.worker.options.Pause.Attempts == On && run.ID != "" && !a.info.IsLocalActivity && !isOfTestEnvironment(run.RunID)
}

// mayWaitAfter reports whether the options let an attempt wait for what err says it lacks.
func (a *attempt) mayWaitAfter(err error) bool {
	switch {
	case isOutage(err):
		return a.holds()
	case errors.Is(err, locking.ErrNotAcquired):
		return a.worker.options.LockWait > 0
	}
	return true
}

func (a *attempt) pauses() bool {
	return a.env.waitsForRedis(a.policy, a.info.ActivityType.Name)
}

// holds reports whether the attempt waits for Redis before its code.
func (a *attempt) holds() bool {
	return a.pauses() && a.worker.options.Pause.Hold == On && !a.info.IsLocalActivity
}

// available reports whether what the attempt needs is not known to be away.
func (a *attempt) available() bool {
	health := a.res.Health
	if a.wantsLocks() || a.policy.Pause == On {
		health = a.res.LockHealth
	}
	return health == nil || health.Available()
}

// mustWait reports whether the attempt has to wait for Redis. It does not if it needs only a
// config that is in the process's memory.
func (a *attempt) mustWait() bool {
	if a.available() {
		return false
	}
	if a.wantsLocks() || a.policy.Pause == On || a.env.Ref == nil {
		return true
	}
	near, ok := a.res.Store.(interface{ Near(redisstate.Key) bool })
	return !ok || !near.Near(a.env.Ref.Key())
}

// isOutage reports whether err means that Redis is away.
func isOutage(err error) bool {
	return errors.Is(err, redisstate.ErrUnavailable) || errors.Is(err, redisstate.ErrDenied) || errors.Is(err, redisstate.ErrClosed)
}
