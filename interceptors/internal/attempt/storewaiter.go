package attempt

import (
	"context"
	"errors"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/connection/outage"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/memory"
	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/internal/temporalapi/callheader"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
)

// storeWaiter makes the calls of an activity's code to the plugin's stores wait during a Redis outage, because an error
// would use up an attempt. As in a wait before the code starts, the activity's timeouts are extended and heartbeats are
// sent. But the attempt keeps its slot, and can no longer be requeued.
type storeWaiter struct {
	*waiter
	code context.Context // the activity's context, which a call's context may outlive
}

// withWaitingStores returns a context in which calls of stores wait for Redis.
func withWaitingStores(code context.Context, w *waiter) context.Context {
	mayWait := w.worker.options.Pause.Hold && w.policy.Pause != callheader.Off && !w.info.IsLocalActivity
	if !mayWait {
		return code
	}
	s := storeWaiter{waiter: w, code: code}
	watched := outage.WithLineWatch(outage.WithWatch(code, s.watch), s.watchLine)
	// The plugin's own activities do not wait for Redis here. They are requeued when their call fails. s.watch still
	// has to suspend their timeout, because a call takes seconds to fail if Redis hangs.
	if callheader.IsOwn(w.info.ActivityType.Name) {
		return watched
	}
	return outage.NewContext(watched, s.wait)
}

// slowCall is the time after which a call counts as a wait for Redis. Quicker calls count against the activity's
// StartToCloseTimeout, as without the plugin.
const slowCall = 250 * time.Millisecond

// watch pauses the attempt's clock and sends heartbeats once a call to Redis turns out to be slow. Both stop when end
// is called.
func (s storeWaiter) watch() (end func()) {
	return outage.IfSlow(slowCall, func(returned <-chan struct{}) {
		s.hadSlowCall.Store(true)
		_, span := s.worker.tracer.Start(s.code, telemetry.SpanRedisWait, trace.WithTimestamp(time.Now().Add(-slowCall)))
		defer span.End()
		resume := s.clock.Pause(activitytask.ForRedis)
		defer resume()
		s.heartbeats.sendUntil(s.code, returned, ignoreStop)
	})
}

// watchLine pauses the attempt's clock while a slow call is queued behind other calls, until end is called. Hundreds of
// calls may do so while Redis is healthy, so unlike watch it sends heartbeats only once half of the heartbeat timeout
// has passed without any.
func (s storeWaiter) watchLine() (end func()) {
	return outage.IfSlow(slowCall, func(returned <-chan struct{}) {
		resume := s.clock.Pause(activitytask.ForRedis)
		defer resume()
		select {
		case <-returned:
			s.heartbeats.postpone(s.code)
		case <-time.After(s.heartbeats.dueIn()):
			s.heartbeats.sendUntil(s.code, returned, ignoreStop)
		}
	})
}

// wait waits until Redis is available, and reports whether to retry the call that failed with err.
func (s storeWaiter) wait(call context.Context, err error) (retry bool) {
	ctx, cancel := context.WithCancel(s.clock.ForWait(call))
	defer cancel()
	stop := context.AfterFunc(s.code, cancel)
	defer stop()
	if !s.failedByOutage(ctx, err) || ctx.Err() != nil {
		return false
	}

	go s.cancelAfterWorkerStops(ctx, s.sdk.GetWorkerStopChannel(s.code), cancel)
	isUnavailable := func() bool { return s.redisIsUnavailable() || memory.IsStillFull(ctx, err) }
	if !s.pauseWhile(ctx, isUnavailable, func() bool { return false }) {
		if s.watchesOutage.CompareAndSwap(false, true) {
			go s.publishRunningAfterOutage()
		}
		return false
	}
	s.status.publish(s.code, notifier.StatusRunning, "")
	return true
}

// publishRunningAfterOutage ends the status PAUSED of code that continues after one of its calls has stopped waiting. If
// each such call published RUNNING immediately, many calls would fill the buffer of events during the outage.
func (s storeWaiter) publishRunningAfterOutage() {
	for backoff.Sleep(s.code, checkEvery) {
		if !s.redisIsUnavailable() {
			s.watchesOutage.Store(false)
			s.status.publishRunningIfPaused(s.code)
			return
		}
	}
}

// cancelAfterWorkerStops calls cancel some time after the worker has started to stop. It returns when ctx is done.
func (s storeWaiter) cancelAfterWorkerStops(ctx context.Context, workerStops <-chan struct{}, cancel func()) {
	select {
	case <-workerStops:
		backoff.Sleep(ctx, min(activitytask.WorkerOf(s.code).GraceFromNow(), s.worker.options.Pause.HoldFor))
		cancel()
	case <-ctx.Done():
	}
}

// denialSpread is how long an operator's change of permissions may take to reach all servers of a deployment.
const denialSpread = time.Second

// failedByOutage reports whether an outage caused a call to fail with err. If Redis has denied the call, the probes of
// the health monitors decide whether Redis denies the user, which is an outage, or only this call. A rejected
// login is always an outage. The probes miss it if they use an open connection of the program's own client.
func (s storeWaiter) failedByOutage(ctx context.Context, err error) bool {
	if !errors.Is(err, redisstate.ErrDenied) {
		return errors.Is(err, redisstate.ErrUnavailable)
	}
	spreading, cancel := context.WithTimeout(ctx, denialSpread)
	defer cancel()
	for !s.redisIsUnavailable() {
		if !backoff.Sleep(spreading, checkEvery/4) {
			s.worker.host.AwaitProbes(ctx)
			if s.redisIsUnavailable() {
				return true
			}
			if rediserr.IsShutOut(err) {
				s.worker.logRejectedLogin(ctx, err)
			}
			return rediserr.IsShutOut(err)
		}
	}
	return true
}
