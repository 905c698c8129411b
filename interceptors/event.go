package interceptors

import (
	"cmp"
	"context"

	"go.opentelemetry.io/otel/propagation"

	"github.com/compozy/temporal-redis/internal/temporalapi/history"
	"github.com/compozy/temporal-redis/notifier"
)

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

func reasonOf(err error) string { return history.ReasonOf(err) }

// publish publishes a status of the attempt.
func (a *attempt) publish(ctx context.Context, s notifier.Status, reason string) {
	a.publishEvent(ctx, notifier.Event{Status: s, Reason: reason})
}

// publishEvent publishes an event of the attempt that has its status, reason and wait, unless it says
// nothing new.
func (a *attempt) publishEvent(ctx context.Context, ev notifier.Event) {
	run := a.info.WorkflowExecution
	if a.policy.Status != On || run.ID == "" {
		return
	}
	a.publishing.Lock()
	defer a.publishing.Unlock()
	last := a.published
	sameWait := ev.Wait == nil || last.Wait != nil && *ev.Wait == *last.Wait
	if ev.Status == last.Status && ev.Reason == last.Reason && sameWait {
		return
	}
	a.published = ev
	ev.WorkflowID, ev.RunID = run.ID, run.RunID
	ev.TaskID, ev.Call = a.task(), a.env.Call
	ev.ActivityID, ev.ActivityType = a.info.ActivityID, a.info.ActivityType.Name
	ev.Attempt = a.info.Attempt
	if givenBack := a.clock.GivenBack(); givenBack > 0 {
		ev.Try = ev.Attempt - givenBack
	}
	ev.Traceparent = traceparent(ctx)
	publish(ctx, &a.worker.options, a.res.Publisher, ev)
}

// task is the name given by WithTask, else the activity type.
func (a *attempt) task() string { return cmp.Or(a.env.Task, a.info.ActivityType.Name) }
