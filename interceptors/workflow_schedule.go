package interceptors

import (
	"cmp"

	"go.temporal.io/sdk/interceptor"
	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/hold"
)

// workflowOutbound sees the activities that a run schedules.
type workflowOutbound struct {
	interceptor.WorkflowOutboundInterceptorBase
	in *workflowInbound
}

// HasLastCompletionResult also responds to runOf. Any call without a command would do, and this one is rare.
func (o *workflowOutbound) HasLastCompletionResult(ctx workflow.Context) bool {
	if run, isAsked := ctx.Value(runKey).(**workflowInbound); isAsked {
		*run = o.in
	}
	return o.Next.HasLastCompletionResult(ctx)
}

// ExecuteActivity adds the call's config ref, task name, number and policy to the header and
// publishes PENDING. The result is published when the run sees it.
func (o *workflowOutbound) ExecuteActivity(ctx workflow.Context, activityType string, args ...any) workflow.Future {
	around := scopeAround(ctx, activityType)
	if around != nil && around.hasFirstRules {
		ctx = workflow.WithWaitForCancellation(ctx, true)
	}
	env, policy := o.nextCall(ctx, activityType, around.holds(ctx))
	if o.in.worker.options.Pause.Attempts == On {
		env.noteOptions(ctx, activityType, policy)
	}
	future := o.schedule(ctx, &env, activityType, func(ctx workflow.Context) workflow.Future {
		return o.Next.ExecuteActivity(ctx, activityType, args...)
	})
	if around != nil {
		// A test environment closes an activity when it is canceled.
		around.track(ctx, &step{future: future, hidesEnd: env.Holds.IsBounded && !inTestEnvironment(ctx), scheduled: workflow.Now(ctx)})
	}
	if policy.Status == On {
		call := newActivityCall(future, &env, activityType)
		o.in.publishPending(ctx, call)
		o.in.results.observe(ctx, call)
	}
	return future
}

// ExecuteLocalActivity is ExecuteActivity without PENDING: a local activity
// starts immediately, in the worker that runs the workflow.
func (o *workflowOutbound) ExecuteLocalActivity(ctx workflow.Context, activityType string, args ...any) workflow.Future {
	env, policy := o.nextCall(ctx, activityType, nil) // it cannot wait for Redis, and so checks no hold
	future := o.schedule(ctx, &env, activityType, func(ctx workflow.Context) workflow.Future {
		return o.Next.ExecuteLocalActivity(ctx, activityType, args...)
	})
	scopeOf(ctx).track(ctx, &step{future: future})
	if policy.Status == On {
		o.in.results.observe(ctx, newActivityCall(future, &env, activityType))
	}
	return future
}

// ExecuteChildWorkflow warns if the context has locks or limits, which apply to activities only, and notes the
// children inside a hold.
func (o *workflowOutbound) ExecuteChildWorkflow(ctx workflow.Context, workflowType string, args ...any) workflow.ChildWorkflowFuture {
	if ctx.Value(namedKey) != nil && !workflow.IsReplaying(ctx) {
		o.in.worker.logChildWithoutLocks(workflowType)
	}
	return scopeOf(ctx).startChild(ctx, func(ctx workflow.Context) workflow.ChildWorkflowFuture {
		return o.Next.ExecuteChildWorkflow(ctx, workflowType, args...)
	})
}

// nextCall counts a call, and returns its envelope and its policy on this worker.
func (o *workflowOutbound) nextCall(ctx workflow.Context, activityType string, inside *holds) (envelope, Policy) {
	o.in.calls++
	env := envelopeOf(ctx, activityType)
	policy := o.in.worker.options.policy(activityType, env.Policy)
	env.Call = o.in.calls
	env.Holds = inside
	env.Hidden = policy.Status != On
	env.Priority = cmp.Or(workflow.GetActivityOptions(ctx).Priority.PriorityKey, workflow.GetInfo(ctx).Priority.PriorityKey)
	return env, policy
}

// scheduler passes a call on to the SDK.
type scheduler func(workflow.Context) workflow.Future

// schedule schedules an activity with its envelope in the header. If the call names an invalid lock or limit, it
// adds nothing to history, and returns a failed future.
func (o *workflowOutbound) schedule(ctx workflow.Context, env *envelope, activityType string, next scheduler) workflow.Future {
	if err := validateCall(ctx, env); err != nil {
		future, result := workflow.NewFuture(ctx)
		result.SetError(invalidCall(err))
		return future
	}
	writeHeader(ctx, env)
	if !env.InTestEnv {
		return next(ctx)
	}
	var acquired *holdRef
	if activityType == hold.AcquireActivity {
		acquired = env.Hold
	}
	return untilCounted(ctx, &o.in.worker.testLines, acquired, next)
}

func validateCall(ctx workflow.Context, env *envelope) (err error) {
	if env.Named != nil {
		err = env.Named.validate()
	}
	if env.Holds != nil && err == nil {
		return scopeOf(ctx).admit(env.Named)
	}
	return err
}

// invalidCall returns the error of a call that is rejected in the workflow.
func invalidCall(why error) error {
	return temporal.NewNonRetryableApplicationError(why.Error(), PolicyInvalid, nil)
}

func writeHeader(ctx workflow.Context, env *envelope) {
	payload, err := encodeEnvelope(*env)
	if err != nil {
		workflow.GetLogger(ctx).Error("activity scheduled without the plugin's header", "error", err)
		return
	}
	if header := interceptor.WorkflowHeader(ctx); header != nil {
		header[headerKey] = payload
	}
}
