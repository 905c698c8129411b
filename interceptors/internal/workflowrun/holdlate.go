package workflowrun

import (
	"slices"

	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/temporalapi/sdkside"
)

// lateSteps are the steps of a hold for which version 1.0 did not wait: Nexus operations, and activities whose names resemble
// those of the SDK's sessions. They have no effect on the workflow until the release would be scheduled. If one is still
// open then, the run records the marker of inbound.usesNewEndings, and they become ordinary steps.
type lateSteps []*step

// trackLate adds a late step to this scope and to all enclosing scopes.
func (s *scope) trackLate(started *step) {
	for ; s != nil; s = s.outer {
		late := s.inside.late
		if len(late) == cap(late) { // prune only when the slice is full, so that a fan-out takes linear time
			late = slices.DeleteFunc(late, func(s *step) bool { return !s.mayBeOpen() })
			late = slices.Grow(late, len(late))
		}
		s.inside.late = append(late, started)
	}
}

// trackOperation makes the release treat a Nexus operation like a child workflow. The default cancellation type
// corresponds to a child without WaitForCancellation, an explicit WaitCompleted to one with it, and Abandon to the close
// policy abandon.
func (s *scope) trackOperation(ctx workflow.Context, future workflow.Future, cancellation workflow.NexusOperationCancellationType) {
	if s == nil || ctx.Err() != nil { // the SDK starts no operation with a canceled context
		return
	}
	switch cancellation {
	case workflow.NexusOperationCancellationTypeAbandon:
	case workflow.NexusOperationCancellationTypeTryCancel, workflow.NexusOperationCancellationTypeWaitRequested:
		// The future is ready before the operation has closed, like that of a canceled activity.
		s.trackLate(&step{future: future, hidesEnd: !inTestEnvironment(ctx), scheduled: workflow.Now(ctx)})
	default:
		isBounded := cancellation != workflow.NexusOperationCancellationTypeWaitCompleted
		s.trackLate(&step{future: future, child: ctx, isBounded: isBounded})
	}
}

// awaited returns the steps for which a release may have to wait. Like child workflows, operations are awaited only after the
// hold's function has failed.
func (l lateSteps) awaited(hasFailed bool) []*step {
	return slices.DeleteFunc(slices.Clone(l), func(s *step) bool { return !s.mayBeOpen() || (!s.isActivity() && !hasFailed) })
}

// adoptLate turns the late steps for which the release has to wait into ordinary ones, and reports whether there were any.
func (s *scope) adoptLate(ctx workflow.Context) bool {
	awaited := s.inside.late.awaited(s.inside.hasFailed)
	if len(awaited) == 0 || !s.run.usesNewEndings(ctx) {
		return false
	}
	// Steps with ready futures may turn out to have closed. A worker of 1.0 could then still take the run, so later holds need
	// markers of their own.
	if s.run != nil && slices.ContainsFunc(awaited, func(s *step) bool { return !s.future.IsReady() }) {
		s.run.hasEndingMarker = true
	}
	s.inside.steps = append(s.inside.steps, awaited...)
	s.inside.late = nil
	return true
}

// mayBeOpen is a cautious opposite of hasClosed. It calls no Get, so it does not change the order of coroutines.
func (s *step) mayBeOpen() bool {
	switch {
	case s.hadGrace:
		return false
	case !s.future.IsReady():
		return true
	case !s.hidesEnd:
		return false
	}
	result := sdkside.Unwrap(s.future)
	if result == nil || !result.IsReady() {
		return true
	}
	_, err := result.GetValueAndError()
	return temporal.IsCanceledError(err)
}
