package interceptors

import (
	"context"
	"slices"

	"go.temporal.io/sdk/interceptor"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/notifier"
)

// workflowInbound publishes the status of one run. Temporal runs the coroutines of a run one at a
// time, so the fields need no mutex.
type workflowInbound struct {
	interceptor.WorkflowInboundInterceptorBase
	worker   *workerInterceptor
	outbound interceptor.WorkflowOutboundInterceptor // the next one

	calls      int64           // activities scheduled so far, replayed ones included
	unobserved []*activityCall // in their order: calls whose result the run has not seen yet
}

// Init adds the outbound interceptor, which serves the calls of the workflow's code.
func (i *workflowInbound) Init(outbound interceptor.WorkflowOutboundInterceptor) error {
	i.outbound = outbound
	out := &workflowOutbound{in: i}
	out.Next = outbound
	return i.Next.Init(out)
}

// ExecuteWorkflow publishes RUNNING before the workflow's code starts, and the final status when
// the server has recorded it.
func (i *workflowInbound) ExecuteWorkflow(ctx workflow.Context, in *interceptor.ExecuteWorkflowInput) (any, error) {
	ctx = workflow.WithValue(ctx, pluginKey, true)
	i.publish(ctx, notifier.Event{Status: notifier.StatusRunning})
	info := workflow.GetInfo(ctx)
	returned := false
	if i.worker.options.PanicsFail {
		defer func() {
			if returned {
				return
			}
			cause := recover()
			if cause == nil { // the SDK ends the coroutine
				publishEnd(i.worker, info, codeEnd{how: interrupted})
				return
			}
			publishEnd(i.worker, info, codeEnd{how: panicked})
			panic(cause)
		}()
	}

	result, err := i.Next.ExecuteWorkflow(ctx, in)
	returned = true
	i.observeReady(ctx) // no coroutine runs after the workflow's code
	if !workflow.IsReplaying(ctx) {
		publishEnd(i.worker, info, codeEnd{how: codeReturned, event: endOfCode(info, err)})
	}
	return result, err
}

// ExecuteUpdate marks the handler's context as one with the plugin.
func (i *workflowInbound) ExecuteUpdate(ctx workflow.Context, in *interceptor.UpdateInput) (any, error) {
	return i.Next.ExecuteUpdate(workflow.WithValue(ctx, pluginKey, true), in)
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
		ev.ParentID = parentOf(&i.worker.options, info)
	}
	publish(context.Background(), &i.worker.options, i.worker.host.Publisher(), ev)
}

func (i *workflowInbound) publishPending(ctx workflow.Context, call *activityCall) {
	ev := call.event
	ev.Status = notifier.StatusPending
	i.publish(ctx, ev)
}

// observeWhenReady publishes the result of a call when it arrives. One coroutine serves all pending calls of the run,
// so that they do not fill its stack trace. It adds no command to history, so replays do not notice it.
func (i *workflowInbound) observeWhenReady(ctx workflow.Context, call *activityCall) {
	i.unobserved = append(i.unobserved, call)
	if len(i.unobserved) > 1 {
		return // the coroutine is running
	}
	workflow.GoNamed(ctx, "temporal-redis-observe", func(ctx workflow.Context) {
		ctx, _ = workflow.NewDisconnectedContext(ctx) // canceled activities have results too
		for len(i.unobserved) > 0 {
			// Not a Selector, which panics on the futures of other interceptors. Not workflow.Await, which the outer
			// interceptors would take for a call of the workflow's code.
			_ = i.outbound.Await(ctx, func() bool { return slices.ContainsFunc(i.unobserved, (*activityCall).isReady) })
			i.observeReady(ctx)
		}
	})
}

// observeReady publishes the results that have arrived, in the order of the calls.
func (i *workflowInbound) observeReady(ctx workflow.Context) {
	for {
		at := slices.IndexFunc(i.unobserved, (*activityCall).isReady)
		if at < 0 {
			return
		}
		call := i.unobserved[at]
		i.unobserved = slices.Delete(i.unobserved, at, at+1)
		ev := call.event
		ev.Final = true
		ev.Status, ev.Reason = observedStatus(call.future.Get(ctx, nil))
		i.publish(ctx, ev)
	}
}

// parentOf returns the id under which the events of a workflow's parent are published, or "".
func parentOf(o *Options, info *workflow.Info) string {
	if info.ParentWorkflowExecution == nil {
		return ""
	}
	return o.WorkflowID(info.ParentWorkflowExecution.ID)
}
