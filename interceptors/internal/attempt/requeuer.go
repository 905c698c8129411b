package attempt

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/compozy/temporal-redis/interceptors/internal/waitlist"
)

// requeuer requeues an attempt, so that it continues its wait in Temporal or reaches another worker. The attempt fails
// with a retryable error, and the activity's MaximumAttempts is raised by one, so a requeue uses none of the configured
// attempts.
type requeuer struct {
	*call
	arrived time.Time

	delay     time.Duration // the delay before the next attempt; 0 unless this attempt is requeued
	hasFailed bool          // the server did not allow a requeue, and not because of its rate limit
}

// ensureRequeued makes sure that an attempt that returns err does not count against MaximumAttempts, and reports whether
// that worked. The attempt then has to return err. Only transient faults before the user's code are requeued.
// It makes requests to the Temporal server. If the attempt could keep waiting instead, a throttled worker may decline.
func (r *requeuer) ensureRequeued(ctx context.Context, f *fault, err error, couldWait bool) bool {
	if f.reaction != requeues || r.usersCodeStarted() {
		return false
	}
	if isRequeued := r.delay > 0; isRequeued {
		return true
	}
	delay := r.usualDelay(ctx)
	if errors.Is(err, errWorkflowPaused) { // a pause can last for days, and Temporal Cloud bills each retry
		delay = min(max(r.info.StartedTime.Sub(r.info.ScheduledTime)/4, delay, time.Second), time.Minute)
	}
	wait, _ := errors.AsType[*waitError](err)
	isEarly := wait != nil && wait.delay > 0
	if isEarly {
		delay = wait.delay
	}
	requeue := r.clock.Requeue
	if couldWait && !isEarly { // an attempt whose turn is far off costs fewer requests in Temporal than in the worker
		requeue = r.clock.TryRequeue
	}
	// In a test environment there is no server: the workflow schedules the activity again.
	if !r.header.InTestEnv && !requeue(ctx, f.waitsFor, delay) {
		r.hasFailed = !r.clock.IsThrottled()
		return false
	}
	r.delay = delay
	if isEarly {
		var wake waitlist.WakeFunc
		r.delay, wake = r.clock.Waker(delay)
		wait.ticket.OnWake(r.delay, wake)
	}
	return true
}

// maxEarlyDelay returns the longest retry delay for an early requeue, or 0 if the attempt has to keep waiting in the
// worker. A requeue is early if Options.LockWait is not over yet.
func (r *requeuer) maxEarlyDelay() time.Duration {
	if r.hasFailed {
		return 0
	}
	return r.clock.MaxRequeueDelay()
}

// usualDelay returns the delay before the next attempt. It is minimal if this attempt has already waited in the worker.
// But a stopping worker always uses the full delay, so that its last polls do not receive the next attempt.
func (r *requeuer) usualDelay(ctx context.Context) time.Duration {
	hasWaited := time.Since(r.arrived) >= r.worker.options.RetryDelay
	if hasWaited && !r.header.InTestEnv && !r.workerStops(ctx) {
		return shortestWait
	}
	return r.worker.retryDelay(r.info.Attempt)
}

func (r *requeuer) workerStops(ctx context.Context) bool {
	select {
	case <-r.sdk.GetWorkerStopChannel(ctx):
		return true
	default:
		return false
	}
}

// briefOutage is how long an outage has to last before waiting attempts are requeued, so that a Redis failover causes
// no requests to Temporal. It is 10 s plus the time that a worker needs to notice that Redis is back. A longer outage
// may affect only this worker, so another worker should try.
const briefOutage = 11 * time.Second

// During an outage, an activity is requeued several times after only a short wait, so that it soon finds a worker that
// can reach Redis. One requeue is not enough, because the same worker is as likely to get the next attempt as any
// other. But each requeue costs requests to Temporal, and lets the worker take another task from the backlog. So these
// constants limit the short waits, in case no worker can reach Redis.
const (
	shortWaits = 5 // how many short waits an activity gets after its first wait
	// shortWaitsPerSecond applies to each worker. It is about the rate at which a long outage requeues attempts anyway,
	// after Pause.HoldFor.
	shortWaitsPerSecond = 20
	shortWaitsBurst     = 200
)

// leavesOutage reports whether to requeue an attempt that has waited for Redis since the given time, although
// Pause.HoldFor is not over. The caller must requeue it if the result is true.
func (r *requeuer) leavesOutage(since time.Time) bool {
	if r.clock.IsThrottled() { // early requeues would crowd out the requests for more time
		return false
	}
	// If only the master of a queue limit fails, other workers probably get no permits either, and so would not poll.
	if r.queueLacksMaster() && r.timesOutInQueue() && r.res.LockHealth.Available() {
		return false
	}
	requeued := r.clock.Requeued()
	isShortWait := requeued <= shortWaits && (requeued > 0 || r.mayRequeueEarly())
	// A worker that has never reached Redis probably has a wrong address. Requeue early then, because Temporal's UI
	// shows the error only once the attempt has failed.
	hasWrongAddress := len(r.neverReached()) > 0
	isLasting := time.Since(cmp.Or(r.worker.host.FailingSince(), since)) >= briefOutage
	// If the header lacks Attempts, requeues would raise the activity's attempt number and its retry backoff.
	hidesRequeues := r.header.Attempts != nil
	isWorthIt := hasWrongAddress || (isLasting && hidesRequeues)
	return isShortWait && isWorthIt && time.Since(since) >= r.worker.options.RetryDelay && r.worker.shortWaits.Allow()
}

// mayRequeueEarly reports whether an optional requeue is harmless: it uses none of the configured attempts, and no
// schedule-to-start timeout can expire in the task queue. It also checks Temporal's attempt number, which limits early
// requeues for activities whose requeues cannot be counted.
func (r *requeuer) mayRequeueEarly() bool {
	usesNoAttempt := r.mayAskForTime() && r.worker.options.Pause.Retry && !r.hasFailed
	timesOutInQueue := r.header.Original != nil && r.header.Original.ScheduleToStart > 0
	// The header lacks the activity's timeouts, because the workflow did not expect the activity to wait for Redis.
	if r.followsOutage && r.header.Original == nil {
		timesOutInQueue = r.clock.HasScheduleToStart()
	}
	return usesNoAttempt && !timesOutInQueue && r.info.Attempt <= shortWaits+1
}
