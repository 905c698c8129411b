package interceptors

import (
	"cmp"
	"context"

	"go.opentelemetry.io/otel/propagation"

	"github.com/compozy/temporal-redis/notifier"
)

// Statuses are built for an attempt (below), for a call as its workflow sees it (schedule.go), for a run
// (workflow.go, ending.go), and for what a client does to a run (client.go). All go through publish.

// publish passes a status, with Temporal's workflow id, to the background publisher. An invalid event is
// logged and dropped, so that publishing never fails the caller.
func publish(ctx context.Context, o *Options, p notifier.Publisher, ev notifier.Event) {
	if p == nil {
		return
	}
	ev.Kind, ev.WorkflowID = notifier.KindStatus, o.WorkflowID(ev.WorkflowID)
	if err := p.Publish(ev); err != nil {
		o.Logger.WarnContext(ctx, "event not published", "op", "publish", "family", "events", "error", err)
	}
}

// traceparent returns the W3C trace context of ctx, or "".
func traceparent(ctx context.Context) string {
	carrier := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, carrier)
	return carrier["traceparent"]
}

// publish publishes a status of the attempt.
func (a *attempt) publish(ctx context.Context, s notifier.Status, reason string) {
	a.publishEvent(ctx, notifier.Event{Status: s, Reason: reason})
}

// publishEvent completes an event that has its status, reason and wait, and publishes it unless it says
// nothing new.
func (a *attempt) publishEvent(ctx context.Context, ev notifier.Event) {
	run := a.info.WorkflowExecution
	if a.policy.Status != On || run.ID == "" {
		return
	}
	a.publishing.Lock()
	defer a.publishing.Unlock()
	if repeats(ev, a.published) {
		return
	}
	a.published = ev

	ev.WorkflowID = run.ID
	ev.RunID = run.RunID
	ev.TaskID = a.task()
	ev.Call = a.env.Call
	ev.ActivityID = a.info.ActivityID
	ev.ActivityType = a.info.ActivityType.Name
	ev.Attempt = a.info.Attempt
	if givenBack := a.clock.GivenBack(); givenBack > 0 {
		ev.Try = ev.Attempt - givenBack
	}
	ev.Traceparent = traceparent(ctx)
	publish(ctx, &a.worker.options, a.res.Publisher, ev)
}

// assumePublished notes the attempt's first status without publishing it, because an earlier attempt has done so.
func (a *attempt) assumePublished(ev notifier.Event) {
	a.publishing.Lock()
	defer a.publishing.Unlock()
	if a.published.Status == "" {
		a.published = ev
	}
}

// repeats reports whether an event says no more than the last one.
func repeats(ev, last notifier.Event) bool {
	if ev.Status != last.Status || ev.Reason != last.Reason {
		return false
	}
	if ev.Wait == nil {
		return true
	}
	return last.Wait != nil && *ev.Wait == *last.Wait
}

// task is the name given by WithTask, else the activity type.
func (a *attempt) task() string { return cmp.Or(a.env.Task, a.info.ActivityType.Name) }
