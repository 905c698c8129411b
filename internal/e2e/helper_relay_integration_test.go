//go:build integration

package e2e

import (
	"context"
	"maps"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/interceptor"
	"go.temporal.io/sdk/workflow"
)

// This file has a propagator and an interceptor that forward all header fields, as some programs' do.

type headerFields = map[string]*commonpb.Payload

// relayedKey is the context key of the headerFields that have arrived.
type relayedKey struct{}

func relayed(ctx interface{ Value(any) any }) headerFields {
	fields, _ := ctx.Value(relayedKey{}).(headerFields)
	return fields
}

// relays are the options of clients that forward all fields.
func relays() map[string]client.Options {
	return map[string]client.Options{
		"a propagator":   {ContextPropagators: []workflow.ContextPropagator{relayPropagator{}}},
		"an interceptor": {Interceptors: []interceptor.ClientInterceptor{new(relayInterceptor)}},
	}
}

type relayPropagator struct{}

func (relayPropagator) Inject(ctx context.Context, w workflow.HeaderWriter) error {
	return setFields(w, relayed(ctx))
}

func (relayPropagator) InjectFromWorkflow(ctx workflow.Context, w workflow.HeaderWriter) error {
	return setFields(w, relayed(ctx))
}

func (relayPropagator) Extract(ctx context.Context, r workflow.HeaderReader) (context.Context, error) {
	fields, err := allFields(r)
	return context.WithValue(ctx, relayedKey{}, fields), err
}

func (relayPropagator) ExtractToWorkflow(ctx workflow.Context, r workflow.HeaderReader) (workflow.Context, error) {
	fields, err := allFields(r)
	return workflow.WithValue(ctx, relayedKey{}, fields), err
}

func setFields(w workflow.HeaderWriter, fields headerFields) error {
	for name, value := range fields {
		w.Set(name, value)
	}
	return nil
}

func allFields(r workflow.HeaderReader) (headerFields, error) {
	fields := make(headerFields)
	err := r.ForEachKey(func(name string, value *commonpb.Payload) error {
		fields[name] = value
		return nil
	})
	return fields, err
}

type relayInterceptor struct{ interceptor.InterceptorBase }

func (*relayInterceptor) InterceptClient(next interceptor.ClientOutboundInterceptor) interceptor.ClientOutboundInterceptor {
	return &relayClient{interceptor.ClientOutboundInterceptorBase{Next: next}}
}

func (*relayInterceptor) InterceptActivity(_ context.Context, next interceptor.ActivityInboundInterceptor) interceptor.ActivityInboundInterceptor {
	return &relayActivity{interceptor.ActivityInboundInterceptorBase{Next: next}}
}

func (*relayInterceptor) InterceptWorkflow(_ workflow.Context, next interceptor.WorkflowInboundInterceptor) interceptor.WorkflowInboundInterceptor {
	return &relayInbound{interceptor.WorkflowInboundInterceptorBase{Next: next}}
}

type relayClient struct {
	interceptor.ClientOutboundInterceptorBase
}

func (c *relayClient) ExecuteWorkflow(ctx context.Context, in *interceptor.ClientExecuteWorkflowInput) (client.WorkflowRun, error) {
	maps.Copy(interceptor.Header(ctx), relayed(ctx))
	return c.Next.ExecuteWorkflow(ctx, in)
}

func (c *relayClient) ExecuteActivity(ctx context.Context, in *interceptor.ClientExecuteActivityInput) (client.ActivityHandle, error) {
	maps.Copy(interceptor.Header(ctx), relayed(ctx))
	return c.Next.ExecuteActivity(ctx, in)
}

type relayActivity struct {
	interceptor.ActivityInboundInterceptorBase
}

func (a *relayActivity) ExecuteActivity(ctx context.Context, in *interceptor.ExecuteActivityInput) (any, error) {
	return a.Next.ExecuteActivity(context.WithValue(ctx, relayedKey{}, interceptor.Header(ctx)), in)
}

type relayInbound struct {
	interceptor.WorkflowInboundInterceptorBase
}

func (i *relayInbound) Init(next interceptor.WorkflowOutboundInterceptor) error {
	return i.Next.Init(&relayOutbound{interceptor.WorkflowOutboundInterceptorBase{Next: next}})
}

func (i *relayInbound) ExecuteWorkflow(ctx workflow.Context, in *interceptor.ExecuteWorkflowInput) (any, error) {
	return i.Next.ExecuteWorkflow(workflow.WithValue(ctx, relayedKey{}, interceptor.WorkflowHeader(ctx)), in)
}

type relayOutbound struct {
	interceptor.WorkflowOutboundInterceptorBase
}

func (o *relayOutbound) ExecuteActivity(ctx workflow.Context, activityType string, args ...any) workflow.Future {
	maps.Copy(interceptor.WorkflowHeader(ctx), relayed(ctx))
	return o.Next.ExecuteActivity(ctx, activityType, args...)
}

func (o *relayOutbound) ExecuteLocalActivity(ctx workflow.Context, activityType string, args ...any) workflow.Future {
	maps.Copy(interceptor.WorkflowHeader(ctx), relayed(ctx))
	return o.Next.ExecuteLocalActivity(ctx, activityType, args...)
}

func (o *relayOutbound) ExecuteChildWorkflow(ctx workflow.Context, workflowType string, args ...any) workflow.ChildWorkflowFuture {
	maps.Copy(interceptor.WorkflowHeader(ctx), relayed(ctx))
	return o.Next.ExecuteChildWorkflow(ctx, workflowType, args...)
}
