package interceptors

import (
	"context"
	"errors"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/outage"
	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
)

// Calls of the plugin's stores in the author's code wait for Redis, because an error would use up an
// attempt. They get more time and send heartbeats like a wait before the code, but they keep the slot,
// and the attempt cannot be given back any more.

// withWaitingCalls returns a context in which calls of stores wait for Redis.
func (a *attempt) withWaitingCalls(code context.Context) context.Context {
	mayWait := a.worker.options.Pause.Hold == On && a.policy.Pause != Off && !a.info.IsLocalActivity
	if !mayWait || isOwn(a.info.ActivityType.Name) { // the plugin's own activities are given back instead
		return code
	}
	watch := func() (end func()) { return a.watchCall(code) }
	wait := func(call context.Context, err error) (repeat bool) { return a.waitInCall(code, call, err) }
	return outage.NewContext(outage.WithWatch(code, watch), wait)
}

// slowCall is the time after which a call counts as a wait for Redis. The time of quicker ones is the
// code's own, as without the plugin.
const slowCall = 250 * time.Millisecond

// watchCall pauses the clock and sends heartbeats from when a call turns out to be slow until end is called.
func (a *attempt) watchCall(code context.Context) (end func()) {
	return outage.IfSlow(slowCall, func(ended <-chan struct{}) {
		resume := a.clock.Pause(activitytask.ForRedis)
		defer resume()
		a.heartbeats.sendUntil(code, ended, ignoreStop)
	})
}

// stopGrace is how long a call waits on after its worker began to stop. It is a third of the default stop
// time-out, so that the code can still end and its failure be reported.
const stopGrace = 10 * time.Second

// waitInCall waits until Redis answers again, and reports whether to repeat the call that failed with err.
func (a *attempt) waitInCall(code, call context.Context, err error) bool {
	ctx, cancel := context.WithCancel(a.clock.ForWait(call))
	defer cancel()
	stop := context.AfterFunc(code, cancel) // the call's context may outlive the activity
	defer stop()
	if !a.failedByOutage(ctx, err) || ctx.Err() != nil {
		return false
	}

	go a.cancelAfterWorkerStops(ctx, a.outbound.GetWorkerStopChannel(code), cancel)
	if !a.waitForRedis(ctx) {
		return false
	}
	a.publish(code, notifier.StatusRunning, "")
	return true
}

// cancelAfterWorkerStops calls cancel some time after the worker began to stop. It returns when ctx ends.
func (a *attempt) cancelAfterWorkerStops(ctx context.Context, workerStops <-chan struct{}, cancel func()) {
	select {
	case <-workerStops:
		sleep(ctx, min(stopGrace, a.worker.options.Pause.HoldFor))
		cancel()
	case <-ctx.Done():
	}
}

// failedByOutage reports whether a call that failed with err has met an outage. If Redis has refused it, the
// health monitors find out within a second whether Redis refuses the user, or only this call.
func (a *attempt) failedByOutage(ctx context.Context, err error) bool {
	if !errors.Is(err, redisstate.ErrDenied) {
		return errors.Is(err, redisstate.ErrUnavailable)
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	for !a.redisIsAway() {
		if !sleep(ctx, checkEvery/4) {
			return false
		}
	}
	return true
}
