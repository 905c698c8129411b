package interceptors

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"go.temporal.io/sdk/interceptor"
	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/notifier"
)

// workflowInbound publishes the status of one run. Temporal runs the coroutines of a run one at a
// time, so the fields need no mutex.
type workflowInbound struct {
	interceptor.WorkflowInboundInterceptorBase
	worker *workerInterceptor

	calls      int64           // activities scheduled so far, replayed ones included
	unobserved []*activityCall // in their order: calls whose result the run has not seen yet
}

// activityCall is a scheduled activity whose result is published when the run sees it.
type activityCall struct {
	future workflow.Future
	event  notifier.Event // without a status
}

// Init adds the outbound interceptor, which serves the calls of the workflow's code.
func (i *workflowInbound) Init(outbound interceptor.WorkflowOutboundInterceptor) error {
	out := &workflowOutbound{in: i}
	out.Next = outbound
	return i.Next.Init(out)
}

// ExecuteWorkflow publishes RUNNING before the workflow's code begins, and the final status when
// the server has recorded it.
func (i *workflowInbound) ExecuteWorkflow(ctx workflow.Context, in *interceptor.ExecuteWorkflowInput) (any, error) {
	ctx = workflow.WithValue(ctx, pluginKey, true)
	i.publish(ctx, notifier.Event{Status: notifier.StatusRunning})
	info, returned := workflow.GetInfo(ctx), false
	if i.worker.options.PanicsFail {
		defer func() {
			if returned {
				return
			}
			p := recover() // nil: the SDK ends the coroutine, because another one panicked or the run is evicted from the cache
			i.worker.publishEnd(info, nil, p != nil)
			if p != nil {
				panic(p)
			}
		}()
	}
	result, err := i.Next.ExecuteWorkflow(ctx, in)
	returned = true
	i.observeReady(ctx)
	if !workflow.IsReplaying(ctx) {
		end := endOfCode(info, err)
		i.worker.publishEnd(info, &end, true)
	}
	return result, err
}

// ExecuteUpdate marks the handler's context as one with the plugin.
func (i *workflowInbound) ExecuteUpdate(ctx workflow.Context, in *interceptor.UpdateInput) (any, error) {
	return i.Next.ExecuteUpdate(workflow.WithValue(ctx, pluginKey, true), in)
}

// endOfCode returns the end of a run whose code returned err, or an empty event if the run
// continues as new. A time-out inside the workflow that the code returns is a failure; a time-out
// of the run itself is known only to the server, as is whether a retry follows.
func endOfCode(info *workflow.Info, err error) notifier.Event {
	switch {
	case err == nil:
		return notifier.Event{Status: notifier.StatusSuccess, Final: info.CronSchedule == ""}
	case temporal.IsCanceledError(err):
		return notifier.Event{Status: notifier.StatusCanceled, Reason: reasonOf(err), Final: true}
	case workflow.IsContinueAsNewError(err):
		return notifier.Event{}
	}
	return notifier.Event{Status: notifier.StatusFailed, Reason: reasonOf(err), Final: info.CronSchedule == "" && info.RetryPolicy == nil}
}

// publish publishes an event of the run, unless this is a replay.
//
//workflowcheck:ignore
func (i *workflowInbound) publish(ctx workflow.Context, ev notifier.Event) {
	if workflow.IsReplaying(ctx) {
		return
	}
	info := workflow.GetInfo(ctx)
	ev.WorkflowID, ev.RunID = info.WorkflowExecution.ID, info.WorkflowExecution.RunID
	if ev.OfWorkflow() {
		ev.WorkflowType, ev.Started = info.WorkflowType.Name, info.WorkflowStartTime
		ev.ParentID = i.worker.parentOf(info)
	}
	publish(context.Background(), &i.worker.options, i.worker.host.Publisher(), ev)
}

// parentOf returns the id under which the events of a workflow's parent are published, or "".
func (w *workerInterceptor) parentOf(info *workflow.Info) string {
	if info.ParentWorkflowExecution == nil {
		return ""
	}
	return w.options.WorkflowID(info.ParentWorkflowExecution.ID)
}

// observe publishes the result of a call, once.
func (i *workflowInbound) observe(ctx workflow.Context, a *activityCall) {
	at := slices.Index(i.unobserved, a)
	if at < 0 {
		return
	}
	i.unobserved = slices.Delete(i.unobserved, at, at+1)
	ev := a.event
	ev.Final = true
	ev.Status, ev.Reason = observedStatus(a.future.Get(ctx, nil))
	i.publish(ctx, ev)
}

// observeReady publishes the results that arrived together with the end of the workflow's code,
// in the order of the calls.
func (i *workflowInbound) observeReady(ctx workflow.Context) {
	for _, a := range slices.Clone(i.unobserved) {
		if a.future.IsReady() {
			i.observe(ctx, a)
		}
	}
}

// serversTimeout is, like TimedOut, the type of an ApplicationError with which workers before version 0.4
// report a time-out.
const serversTimeout = "TimeoutError"

// observedStatus returns the status of a task whose activity returned err. A time-out has the last
// failure before it as its own cause, so only the direct cause of the ActivityError counts.
func observedStatus(err error) (notifier.Status, string) {
	cause := errors.Unwrap(err)
	if app, is := cause.(*temporal.ApplicationError); is && (app.Type() == TimedOut || app.Type() == serversTimeout) { //nolint:errorlint // see above
		cause = app.Unwrap()
	}
	timeout, timedOut := cause.(*temporal.TimeoutError) //nolint:errorlint // see above
	switch {
	case err == nil:
		return notifier.StatusSuccess, ""
	case temporal.IsCanceledError(err):
		return notifier.StatusCanceled, reasonOf(err)
	case timedOut:
		return notifier.StatusTimedOut, timeout.Message()
	}
	return notifier.StatusFailed, reasonOf(err)
}

type workflowOutbound struct {
	interceptor.WorkflowOutboundInterceptorBase
	in *workflowInbound
}

// ExecuteActivity adds the call's config ref, task name, number and policy to the header and
// publishes PENDING. The result is published when the run sees it.
func (o *workflowOutbound) ExecuteActivity(ctx workflow.Context, activityType string, args ...any) workflow.Future {
	return o.execute(ctx, activityType, false, func(ctx workflow.Context) workflow.Future {
		return o.Next.ExecuteActivity(ctx, activityType, args...)
	})
}

// ExecuteLocalActivity is ExecuteActivity without PENDING: a local activity
// starts at once, in the worker that runs the workflow.
func (o *workflowOutbound) ExecuteLocalActivity(ctx workflow.Context, activityType string, args ...any) workflow.Future {
	return o.execute(ctx, activityType, true, func(ctx workflow.Context) workflow.Future {
		return o.Next.ExecuteLocalActivity(ctx, activityType, args...)
	})
}

// scheduler passes a call on to the SDK.
type scheduler func(workflow.Context) workflow.Future

func (o *workflowOutbound) execute(ctx workflow.Context, activityType string, local bool, schedule scheduler) workflow.Future {
	o.in.calls++
	env := envelopeOf(ctx, activityType)
	policy := o.in.worker.options.policy(activityType, env.Policy)
	env.Call, env.Hidden = o.in.calls, policy.Status != On
	if !local && o.in.worker.options.Pause.Attempts == On {
		waitsForRedis := env.waitsForRedis(policy, activityType)
		env.Again = waitsForRedis && isOfTestEnvironment(workflow.GetInfo(ctx).WorkflowExecution.RunID)
		env.noteOptions(workflow.GetActivityOptions(ctx), waitsForRedis, env.takesLocks(policy))
	}
	if payload, err := encodeEnvelope(env); err != nil {
		workflow.GetLogger(ctx).Error("activity scheduled without the plugin's header", "error", err)
	} else if header := interceptor.WorkflowHeader(ctx); header != nil {
		header[headerKey] = payload
	}
	a := &activityCall{
		future: scheduleIfValid(ctx, &env, schedule),
		event:  notifier.Event{TaskID: cmp.Or(env.Task, activityType), Call: env.Call, ActivityType: activityType},
	}
	if policy.Status != On {
		return a.future
	}
	if !local {
		pending := a.event
		pending.Status = notifier.StatusPending
		o.in.publish(ctx, pending)
	}
	// This coroutine adds no command to history, so replays do not notice it.
	o.in.unobserved = append(o.in.unobserved, a)
	workflow.GoNamed(ctx, fmt.Sprintf("temporal-redis-observe-%d", env.Call), func(ctx workflow.Context) {
		_ = a.future.Get(ctx, nil) // observe reads the result
		o.in.observe(ctx, a)
	})
	return a.future
}

// scheduleIfValid schedules an activity. If the call names a lock or limit that cannot be, it adds nothing to
// history, and returns a future that has failed.
func scheduleIfValid(ctx workflow.Context, env *envelope, schedule scheduler) workflow.Future {
	if env.Named != nil {
		if err := env.Named.validate(); err != nil {
			future, result := workflow.NewFuture(ctx)
			result.SetError(temporal.NewNonRetryableApplicationError(err.Error(), PolicyInvalid, nil))
			return future
		}
	}
	if env.Again {
		return untilCounted(ctx, schedule)
	}
	return schedule(ctx)
}
