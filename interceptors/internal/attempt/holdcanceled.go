package attempt

import (
	"context"
	"fmt"
	"slices"
	"time"

	"go.temporal.io/sdk/temporal"

	"github.com/compozy/temporal-redis/internal/bridge/hold"
	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/internal/temporalapi/callheader"
	"github.com/compozy/temporal-redis/locking"
)

// An activity inside a hold can keep running after the workflow has canceled it. The hold's release
// (workflowrun/holdinside.go) and the hold's new activities (workflowrun/holdcancels.go) wait for such an activity, for at
// most callheader.CancelGrace. This file has the parts of that mechanism that run in the activity worker.

// withCancelRequests returns a context that is canceled when the workflow has canceled the activity. The SDK alone
// would notice the cancellation only if the activity sends heartbeats. Call end when the code returns.
func (w *waiter) withCancelRequests(ctx context.Context) (_ context.Context, end func()) {
	if w.watcher == nil {
		return ctx, func() {}
	}
	code, cancel := context.WithCancelCause(ctx)
	stop := w.watcher.AfterCancelRequest(&w.worker.runs, func() {
		// Send a heartbeat first, so that the SDK learns of the cancellation and reports the attempt as canceled, not as
		// failed.
		const heartbeatTimeout = 3 * time.Second
		request, stopRequest := context.WithTimeout(code, heartbeatTimeout)
		defer stopRequest()
		w.heartbeats.send(code, request)
		cancel(temporal.NewCanceledError())
	})
	return code, func() {
		stop()
		cancel(nil)
	}
}

// awaitCanceled implements hold.AwaitActivity. A workflow does not know the ids of its activities, so this waits for
// all canceled activities and Nexus operations that have started since the time in the header's CanceledSince.
func (w *waiter) awaitCanceled(ctx context.Context) (any, error) {
	if w.watcher == nil || w.header.CanceledSince.IsZero() {
		return nil, w.policyError(errNoClaim)
	}
	w.slot.Yield()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stopping := w.sdk.GetWorkerStopChannel(ctx)
	go func() {
		select {
		case <-stopping:
			cancel(errStopping) // the retry continues the wait on another worker
		case <-ctx.Done():
		}
	}()

	isAwaited := func(a activitytask.Canceled) bool { return mayBeInside(a) && a.StartedSince(w.header.CanceledSince) }
	haveClosed := func(open []activitytask.Canceled) bool { return !slices.ContainsFunc(open, isAwaited) }
	return nil, w.worker.queries.AwaitCanceled(ctx, w.watcher, haveClosed)
}

func mayBeInside(a activitytask.Canceled) bool {
	return a.Type != hold.AcquireActivity && !callheader.IsOfSession(a.Type)
}

var errBehindCanceled = fmt.Errorf("%w: a canceled activity of the same hold is still running", locking.ErrNotAcquired)

// waitForCanceled delays the attempt until the canceled activities of its hold, which the header lists, have closed, or
// until their grace period is over. Like a wait for Redis, the delay counts against none of the activity's timeouts,
// because the user did not choose them with this delay in mind.
func (w *waiter) waitForCanceled(ctx context.Context) error {
	if !w.holds.isInside() || w.watcher == nil {
		return nil
	}
	if w.timeLeftForCanceled() == 0 {
		return nil
	}
	w.startWait(activitytask.ForRedis)
	if isOver := w.waitInLastAttempt(ctx); isOver {
		return nil
	}
	left := w.timeLeftForCanceled()
	limit := waitLimit(ctx, left)
	haveClosed := w.awaitClosed(ctx, limit)
	// If limit is below left, the wait was cut short, because this attempt cannot be extended. Requeue the attempt: the
	// next one waits for the remaining time.
	if ctx.Err() != nil || (!haveClosed && limit < left) {
		return errBehindCanceled
	}
	return nil
}

// waitInLastAttempt shortens the wait for canceled activities if no retry would follow this attempt. With the full
// wait, the attempt could time out before its code starts. That code may be a compensation, which had better run too
// early than never. Such an attempt therefore waits for a third of its timeout, and longer only if the server can
// extend the timeout. If isOver is true, the caller must not wait any further.
func (w *waiter) waitInLastAttempt(ctx context.Context) (isOver bool) {
	hasTimeForRetry := w.clock.HasTimeForRetry(w.info.RetryPolicy)
	remaining := time.Until(w.clock.Deadline())
	// spare is how long the attempt can afford to wait. It is at least a quarter of the remaining time, so that an
	// attempt that has already used much of its timeout can still query the server.
	spare := max(remaining-w.clock.Timeout()*2/3, remaining/4)
	if (hasTimeForRetry && w.policyAllowsRetry()) || spare >= w.timeLeftForCanceled() {
		return false
	}
	giveUp := time.Now().Add(spare)
	// Wait briefly first. If the activities close soon, the request that AcceptsUpdates sends to the server is saved.
	if w.awaitClosed(ctx, spare/4) {
		return true
	}

	// If the client lacks the plugin's gRPC interceptor (activitytask.Connection), the attempt is requeued instead of
	// extended. That does not move the schedule-to-close deadline, so it helps only if there is time for a retry.
	mayGetTime := w.clock.HasConnection() || hasTimeForRetry
	request, cancel := context.WithDeadline(ctx, giveUp)
	defer cancel()
	if mayGetTime && w.clock.AcceptsUpdates(request) {
		return false
	}
	if !w.awaitClosed(ctx, time.Until(giveUp)) && ctx.Err() == nil {
		w.worker.options.Logger.WarnContext(ctx, "an activity starts while a canceled activity of its hold is still running, because its last attempt "+
			"cannot be extended; give it a timeout of three minutes, "+
			"or let the worker extend attempts (see interceptors.RunLocked)",
			"op", "activity", "activity_type", w.info.ActivityType.Name, "workflow_id", w.info.WorkflowExecution.ID)
	}
	return ctx.Err() == nil
}

// policyAllowsRetry reports whether the retry policy allows a further attempt if this one ends in the wait.
func (w *waiter) policyAllowsRetry() bool {
	if w.info.RetryPolicy == nil {
		return !w.header.Holds.HasOneAttempt
	}
	return callheader.RetriesTimeout(*w.info.RetryPolicy, w.info.Attempt)
}

// awaitClosed waits up to limit for the canceled activities that the header lists, and reports whether they have
// closed. If this attempt's own activity turns out to be canceled, awaitClosed waits until ctx is done, and returns
// false.
func (w *waiter) awaitClosed(ctx context.Context, limit time.Duration) bool {
	bounded, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	isCanceledItself := false
	err := w.worker.queries.AwaitCanceled(bounded, w.watcher, func(open []activitytask.Canceled) bool {
		isCanceledItself = slices.ContainsFunc(open, func(a activitytask.Canceled) bool { return a.ID == w.info.ActivityID })
		if isCanceledItself || !slices.ContainsFunc(open, w.comesAfter) {
			return true
		}
		w.spans.note(ctx, subjectCanceled, w.requeuer.arrived)
		return false
	})
	for isCanceledItself && ctx.Err() == nil {
		w.awaitCancellation(ctx)
	}
	return err == nil && ctx.Err() == nil
}

// timeLeftForCanceled returns how much longer the attempt may wait for the canceled activities of its hold.
func (w *waiter) timeLeftForCanceled() (left time.Duration) {
	for _, c := range w.header.Holds.Canceled {
		left = max(left, w.timeLeftFor(c))
	}
	return left
}

// comesAfter reports whether the attempt still has to wait for the canceled activity a.
func (w *waiter) comesAfter(a activitytask.Canceled) bool {
	return !a.IsOperation && mayBeInside(a) && slices.ContainsFunc(w.header.Holds.Canceled, func(c callheader.Cancellation) bool {
		return c.HasType(a.Type) && a.StartedSince(c.Since) && w.timeLeftFor(c) > 0
	})
}

// timeLeftFor returns how much longer the attempt may wait for the activities of c. It never subtracts a server
// timestamp from a worker timestamp or the reverse, because the two clocks may differ.
func (w *waiter) timeLeftFor(c callheader.Cancellation) time.Duration {
	return min(c.Until.Sub(w.info.StartedTime), callheader.CancelGrace) - time.Since(w.requeuer.arrived)
}
