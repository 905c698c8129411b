package interceptors

import (
	"context"
	"errors"

	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/interceptor"

	"github.com/compozy/temporal-redis/internal/temporalapi/history"
	"github.com/compozy/temporal-redis/internal/temporalapi/payloads"
	"github.com/compozy/temporal-redis/notifier"
)

type clientInterceptor struct {
	interceptor.ClientInterceptorBase
	host    Host
	options Options
}

// NewClient returns the interceptor for a client. It publishes PENDING when the server has
// accepted a workflow, and terminations by the client. The error wraps
// ErrInvalidOptions. The interceptor is safe for concurrent use.
//
// Programs do not need it: the plugin installs this interceptor.
func NewClient(host Host, options Options) (interceptor.ClientInterceptor, error) {
	options = options.withDefaults()
	if err := errors.Join(needsHost(host), options.validate()); err != nil {
		return nil, err
	}
	return &clientInterceptor{host: host, options: options}, nil
}

// InterceptClient adds the interceptor that publishes events.
func (c *clientInterceptor) InterceptClient(next interceptor.ClientOutboundInterceptor) interceptor.ClientOutboundInterceptor {
	out := &clientOutbound{owner: c}
	out.Next = next
	return out
}

type clientOutbound struct {
	interceptor.ClientOutboundInterceptorBase
	owner *clientInterceptor
}

// publish publishes a status of a workflow. ev has its run and what is known of it.
func (o *clientOutbound) publish(ctx context.Context, workflowID string, ev notifier.Event) {
	ev.WorkflowID, ev.Traceparent = workflowID, traceparent(ctx)
	publish(ctx, &o.owner.options, o.owner.host.Publisher(), ev)
}

// publishPending publishes that the server has accepted a workflow.
func (o *clientOutbound) publishPending(ctx context.Context, workflowType string, run client.WorkflowRun) {
	o.publish(ctx, run.GetID(), notifier.Event{RunID: run.GetRunID(), WorkflowType: workflowType, Status: notifier.StatusPending})
}

// ExecuteWorkflow publishes PENDING once the server accepted the workflow.
func (o *clientOutbound) ExecuteWorkflow(ctx context.Context, in *interceptor.ClientExecuteWorkflowInput) (client.WorkflowRun, error) {
	run, err := o.Next.ExecuteWorkflow(payloads.OfStart(ctx), in)
	if err == nil {
		o.publishPending(ctx, in.WorkflowType, run)
	}
	return run, err
}

// SignalWithStartWorkflow publishes PENDING. If the run already existed, subscribers ignore the
// event.
func (o *clientOutbound) SignalWithStartWorkflow(
	ctx context.Context, in *interceptor.ClientSignalWithStartWorkflowInput,
) (client.WorkflowRun, error) {
	run, err := o.Next.SignalWithStartWorkflow(payloads.OfStart(ctx), in)
	if err == nil {
		o.publishPending(ctx, in.WorkflowType, run)
	}
	return run, err
}

// UpdateWithStartWorkflow publishes PENDING, as SignalWithStartWorkflow does.
func (o *clientOutbound) UpdateWithStartWorkflow(
	ctx context.Context, in *interceptor.ClientUpdateWithStartWorkflowInput,
) (client.WorkflowUpdateHandle, error) {
	update, err := o.Next.UpdateWithStartWorkflow(payloads.OfStart(ctx), in)
	if err == nil {
		o.publish(ctx, update.WorkflowID(), notifier.Event{RunID: update.RunID(), Status: notifier.StatusPending})
	}
	return update, err
}

// TerminateWorkflow publishes FAILED as the final event, because workers do not see terminations.
func (o *clientOutbound) TerminateWorkflow(ctx context.Context, in *interceptor.ClientTerminateWorkflowInput) error {
	end := o.describeRun(ctx, in.WorkflowID, in.RunID)
	if err := o.Next.TerminateWorkflow(ctx, in); err != nil {
		return err
	}
	end.Status = notifier.StatusFailed
	end.Reason = history.ReasonOfTermination(in.Reason)
	end.Final = true
	o.publish(ctx, in.WorkflowID, end)
	return nil
}

// describeRun returns an event about the run that a call refers to. Without a run id it queries the server, which
// also reports the run's type and start time. Call it before that call: afterwards, another run may have started.
func (o *clientOutbound) describeRun(ctx context.Context, workflowID, runID string) notifier.Event {
	if runID != "" {
		return notifier.Event{RunID: runID}
	}
	out, err := o.Next.DescribeWorkflow(ctx, &interceptor.ClientDescribeWorkflowInput{WorkflowID: workflowID})
	if err != nil || out == nil || out.Response == nil {
		return notifier.Event{}
	}
	info := out.Response.WorkflowExecutionMetadata
	return notifier.Event{RunID: info.WorkflowExecution.RunID, WorkflowType: info.WorkflowType.Name, Started: info.WorkflowStartTime}
}
