package interceptors

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"
)

// An attempt that has waited for long enough, or whose worker stops, is given back: it ends with a retryable
// error, and the server allows one attempt more. Another worker may then get the activity.

// giveBack keeps an attempt that ends by a fault from counting, and reports whether that worked. It does so only
// if the fault passes and the author's code has not begun. It makes requests to the Temporal server.
func (a *attempt) giveBack(ctx context.Context, f *fault, err error) bool {
	if f.reaction != givesBack || a.authorsCodeBegan() {
		return false
	}
	if a.isGivenBack() {
		return true
	}
	delay := a.delayOfNextAttempt(ctx)
	wait, _ := errors.AsType[*waitError](err)
	isEarly := wait != nil && wait.delay > 0
	if isEarly {
		delay = wait.delay
	}
	if a.env.Again { // there is no server: the workflow schedules the activity again
		a.retryIn = delay
		return true
	}
	if !a.clock.GiveBack(ctx, f.waitsFor, delay) {
		a.staysInWorker = true
		return false
	}
	a.retryIn = delay
	if isEarly {
		wait.ticket.OnWake(a.clock.Waker())
	}
	return true
}

// maxRequeueDelay returns the longest delay with which the attempt may be requeued before it has waited for
// Options.LockWait, or 0 if it has to stay.
func (a *attempt) maxRequeueDelay() time.Duration {
	if a.staysInWorker {
		return 0
	}
	return a.clock.MaxRequeueDelay()
}

func (a *attempt) isGivenBack() bool { return a.retryIn > 0 }

// authorsCodeBegan is false for the plugin's own activities, since these may run any number of times.
func (a *attempt) authorsCodeBegan() bool { return a.codeBegan && !isOwn(a.info.ActivityType.Name) }

// delayOfNextAttempt returns the delay after an attempt that is given back. One that has waited needs none,
// unless its worker stops: the worker's last polls must not get the next attempt.
func (a *attempt) delayOfNextAttempt(ctx context.Context) time.Duration {
	hasWaited := time.Since(a.began) >= a.worker.options.RetryDelay
	if hasWaited && !a.env.Again && !a.workerStops(ctx) {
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

// retryDelay is Options.RetryDelay times the number of the attempt, 5 at most. It is random, so
// that the activities of an outage do not all return at once.
func (w *workerInterceptor) retryDelay(attempt int32) time.Duration {
	mean := w.options.RetryDelay * time.Duration(min(max(attempt, 1), 5))
	return mean/2 + rand.N(mean)
}

// After an attempt was given back, the same worker gets the next one as likely as any other. So that the activity
// soon finds a worker that has Redis, its next waits are short. Each costs requests, so there are limits.
const (
	shortWaits       = 5   // of one activity
	shortWaitsAtOnce = 100 // while more attempts of the worker wait for Redis, no wait is short
)

// patience returns how long the attempt waits for Redis before it is given back.
func (a *attempt) patience() time.Duration {
	options := &a.worker.options
	givenBack := a.clock.GivenBack()
	if 0 < givenBack && givenBack <= shortWaits && a.worker.waitingForRedis.Load() < shortWaitsAtOnce {
		return min(options.Pause.HoldFor, options.RetryDelay)
	}
	return options.Pause.HoldFor
}
