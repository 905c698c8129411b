package workflowrun

import (
	"slices"

	enumspb "go.temporal.io/api/enums/v1"
	"go.temporal.io/sdk/interceptor"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/temporalapi/openworkflows"
	"github.com/compozy/temporal-redis/internal/temporalapi/refsearch"
	"github.com/compozy/temporal-redis/internal/temporalapi/sdkside"
	"github.com/compozy/temporal-redis/redisstate"
)

// runRefs reports the references that a run receives or passes on, so that their configs do not expire while it or the
// receiver is open. It also reports them in a replay, because the first report may have been lost with its process. Nothing
// here affects the workflow's commands.
type runRefs struct {
	keeper      *openworkflows.Keeper // nil without Redis, as in a replayer
	info        *workflow.Info
	isReplaying func() bool

	given    []redisstate.Ref // the references in the run's arguments
	last     redisstate.Ref   // the config of the last activity that had one
	children []survivingChild
}

// survivingChild is a child workflow with references, which may stay open when its parent closes.
type survivingChild struct {
	future workflow.ChildWorkflowFuture
	refs   []redisstate.Ref
}

// find returns the references in values.
//
//workflowcheck:ignore
func (r *runRefs) find(values ...any) []redisstate.Ref {
	if r.keeper == nil {
		return nil
	}
	return refsearch.In(values...)
}

//workflowcheck:ignore
func (r *runRefs) keepFor(run workflow.Execution, refs ...redisstate.Ref) {
	switch {
	case r.keeper == nil, len(refs) == 0:
	case r.isReplaying():
		r.keeper.RecordRefs(openworkflows.RunOf(run), refs...)
	default:
		r.keeper.KeepRefs(openworkflows.RunOf(run), refs...)
	}
}

// received reports the references in values that the run has received.
func (r *runRefs) received(values ...any) { r.keepFor(r.info.WorkflowExecution, r.find(values...)...) }

// started reports the run's arguments.
//
//workflowcheck:ignore
func (r *runRefs) started(args []any, wasReset bool) {
	r.given = r.find(args...)
	r.keepFor(r.info.WorkflowExecution, r.given...)
	if wasReset && r.keeper != nil {
		r.keeper.WasReset(openworkflows.RunOf(r.info.WorkflowExecution))
	}
}

// scheduled reports the config of an activity, which may wait in a task queue for longer than the TTL. ref may be nil.
func (r *runRefs) scheduled(ref *redisstate.Ref) {
	if ref != nil && *ref != r.last {
		r.last = *ref
		r.keepFor(r.info.WorkflowExecution, *ref)
	}
}

// returned reports the references that outlive the run. Their receivers may get their first task only days later.
func (r *runRefs) returned(result any, err error) {
	own := r.info.WorkflowExecution
	if r.info.CronSchedule != "" || r.info.RetryPolicy != nil { // the next run has the same arguments
		r.keepFor(own, r.given...)
	}
	if r.info.CronSchedule != "" { // the next run can read the result
		r.received(result)
	}
	if parent := r.info.ParentWorkflowExecution; parent != nil && err == nil {
		r.keepFor(*parent, r.find(result)...)
	}
	for _, child := range r.children {
		started := sdkside.Unwrap(child.future.GetChildWorkflowExecution())
		if started != nil && started.IsReady() && !child.future.IsReady() {
			value, _ := started.GetValueAndError()
			execution, _ := value.(workflow.Execution)
			r.keepFor(execution, child.refs...)
		}
	}
}

// HandleSignal reports the references in a signal, unless a codec hides them. The sender's plugin has then reported them.
func (i *inbound) HandleSignal(ctx workflow.Context, in *interceptor.HandleSignalInput) error {
	i.refs.received(in.Arg)
	return i.Next.HandleSignal(ctx, in)
}

// ExecuteUpdate reports the references in an update.
func (i *inbound) ExecuteUpdate(ctx workflow.Context, in *interceptor.UpdateInput) (any, error) {
	i.refs.received(in.Args...)
	return i.Next.ExecuteUpdate(ctx, in)
}

// ExecuteChildWorkflow notes the references of a child that may outlive the run.
func (s *sender) ExecuteChildWorkflow(ctx workflow.Context, workflowType string, args ...any) workflow.ChildWorkflowFuture {
	r, future := &s.run.refs, s.Next.ExecuteChildWorkflow(ctx, workflowType, args...)
	policy := workflow.GetChildWorkflowOptions(ctx).ParentClosePolicy
	if policy != enumspb.PARENT_CLOSE_POLICY_ABANDON && policy != enumspb.PARENT_CLOSE_POLICY_REQUEST_CANCEL {
		return future
	}
	if refs := r.find(args...); len(refs) > 0 {
		if len(r.children) == cap(r.children) { // prune only when the slice is full, so that a fan-out takes linear time
			r.children = slices.DeleteFunc(r.children, func(c survivingChild) bool { return c.future.IsReady() })
		}
		r.children = append(r.children, survivingChild{future, refs})
	}
	return future
}

// NewContinueAsNewError reports the arguments of the next run.
func (s *sender) NewContinueAsNewError(ctx workflow.Context, workflowType any, args ...any) error {
	s.run.refs.received(args...)
	return s.Next.NewContinueAsNewError(ctx, workflowType, args...)
}

// SignalExternalWorkflow reports the references in a signal for its receiver.
func (s *sender) SignalExternalWorkflow(ctx workflow.Context, workflowID, runID, name string, arg any) workflow.Future {
	s.run.refs.keepFor(workflow.Execution{ID: workflowID, RunID: runID}, s.run.refs.find(arg)...)
	return s.Next.SignalExternalWorkflow(ctx, workflowID, runID, name, arg)
}

// SignalChildWorkflow reports the references in a signal for its receiver.
func (s *sender) SignalChildWorkflow(ctx workflow.Context, workflowID, name string, arg any) workflow.Future {
	s.run.refs.keepFor(workflow.Execution{ID: workflowID}, s.run.refs.find(arg)...)
	return s.Next.SignalChildWorkflow(ctx, workflowID, name, arg)
}
