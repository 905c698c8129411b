package interceptors

import (
	"cmp"
	"errors"
	"slices"

	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/temporalapi/history"
	"github.com/compozy/temporal-redis/notifier"
)

// resultObserver publishes the results of a run's activities when the run sees them. One coroutine waits for all of
// them, so that they do not fill the run's stack trace.
//
// It must leave no trace in history. So it does not call workflow.Await, to which a program's interceptor may add a
// timer, and selects on no channel, for which the SDK records a flag.
type resultObserver struct {
	publish func(workflow.Context, notifier.Event)

	pending []*activityCall   // in the order of the calls
	wake    workflow.Settable // makes run look at pending again; nil unless run is active
	woken   workflow.Future   // the future of wake
}

// observe publishes the result of a call when it arrives. It starts a coroutine for every call, although most end
// immediately: a new one makes the SDK run all others once more, which the histories of released versions rely on.
func (o *resultObserver) observe(ctx workflow.Context, call *activityCall) {
	o.pending = append(o.pending, call)
	workflow.GoNamed(ctx, "temporal-redis-observe", func(ctx workflow.Context) {
		switch {
		case !call.isSelectable():
			_ = call.future.Get(ctx, nil) // publishResult reads the result
			o.publishResult(ctx, call)
		case o.wake == nil:
			o.run(ctx)
		case !o.woken.IsReady():
			o.wake.SetValue(nil)
		}
	})
}

// run publishes the results of the selectable calls, until none is pending.
func (o *resultObserver) run(ctx workflow.Context) {
	for slices.ContainsFunc(o.pending, (*activityCall).isSelectable) {
		o.woken, o.wake = workflow.NewFuture(ctx)
		selector := workflow.NewSelector(ctx).AddFuture(o.woken, func(workflow.Future) {})
		for _, call := range o.pending {
			if call.isSelectable() {
				selector.AddFuture(call.future, func(workflow.Future) { o.publishResult(ctx, call) })
			}
		}
		selector.Select(ctx)
		// All results may arrive together, as after a cancellation. A Selector for each would take quadratic time.
		o.publishIf(ctx, func(call *activityCall) bool { return call.isSelectable() && call.future.IsReady() })
	}
	o.wake = nil
}

// publishReady publishes the results that have arrived, in the order of the calls.
func (o *resultObserver) publishReady(ctx workflow.Context) {
	o.publishIf(ctx, func(call *activityCall) bool { return call.future.IsReady() })
}

func (o *resultObserver) publishIf(ctx workflow.Context, hasResult func(*activityCall) bool) {
	for _, call := range slices.Clone(o.pending) {
		if hasResult(call) {
			o.publishResult(ctx, call)
		}
	}
}

// publishResult publishes the result of a call, once.
func (o *resultObserver) publishResult(ctx workflow.Context, call *activityCall) {
	at := slices.Index(o.pending, call)
	if at < 0 {
		return
	}
	o.pending = slices.Delete(o.pending, at, at+1)
	ev := call.event
	ev.Final = true
	ev.Status, ev.Reason = observedStatus(call.future.Get(ctx, nil))
	o.publish(ctx, ev)
}

// activityCall is a scheduled activity whose result is published when the run sees it.
type activityCall struct {
	future workflow.Future
	event  notifier.Event // without a status
}

func newActivityCall(future workflow.Future, env *envelope, activityType string) *activityCall {
	event := notifier.Event{TaskID: cmp.Or(env.Task, activityType), Call: env.Call, ActivityType: activityType}
	return &activityCall{future: future, event: event}
}

// isSelectable reports whether the future is the SDK's. A Selector panics on one that a program's interceptor has
// wrapped, so such a call needs its own coroutine.
func (c *activityCall) isSelectable() bool {
	_, isOfSDK := c.future.(interface{ GetValueAndError() (any, error) })
	return isOfSDK
}

// observedStatus returns the status of a task whose activity returned err.
func observedStatus(err error) (status notifier.Status, reason string) {
	if err == nil {
		return notifier.StatusSuccess, ""
	}
	if temporal.IsCanceledError(err) {
		return notifier.StatusCanceled, history.ReasonOf(err)
	}
	if timeout := timeoutOf(err); timeout != nil {
		return notifier.StatusTimedOut, timeout.Message()
	}
	return notifier.StatusFailed, history.ReasonOf(err)
}

// serversTimeout is, like TimedOut, the type of an ApplicationError with which workers before version 0.4
// report a timeout.
const serversTimeout = "TimeoutError"

// timeoutOf returns the timeout that ended an activity, or nil. Only the direct cause of the ActivityError counts:
// a failure may wrap a timeout of something else, and a timeout wraps the last failure before it.
//
//nolint:errorlint // see above
func timeoutOf(activityErr error) *temporal.TimeoutError {
	cause := errors.Unwrap(activityErr)
	app, isApp := cause.(*temporal.ApplicationError)
	if isApp && (app.Type() == TimedOut || app.Type() == serversTimeout) {
		cause = app.Unwrap()
	}
	timeout, _ := cause.(*temporal.TimeoutError)
	return timeout
}
