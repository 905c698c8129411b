package workflowrun

import (
	"context"
	"slices"
	"time"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/temporalapi/callheader"
)

// This file ends a hold whose function returns a continue-as-new. The function has drained its signals and built the next
// run's arguments, so the run has to close in this workflow task: any signal, update or cancellation of a later task would
// be lost. That rules out the activity that releases. Instead, the worker releases the hold once Temporal has closed the run
// (ending.go).

// leaveToWorker arranges the release without blocking beyond the current workflow task. If it returns false, the caller
// has to release the hold.
func (s *scope) leaveToWorker(ctx workflow.Context) bool {
	if inTestEnvironment(ctx) { // there is no server that could confirm the end of the run
		return false
	}
	s.requirePlugin(ctx)
	if s.run != nil && !s.run.receivesMessages { // such a run loses no signal or update while its activities finish
		s.awaitInside(ctx)
	}
	if !s.run.usesNewEndings(ctx) {
		return false
	}
	own, _ := workflow.NewDisconnectedContext(withoutSettings{ctx})
	if s.isLost(own) {
		return false // the release reports the loss
	}

	// The workflow need not return the error. If the run stays open, the timer wakes it for an ordinary release.
	stillOpen := workflow.NewTimer(own, time.Millisecond)
	workflow.GoNamed(own, "temporal-redis-release", func(own workflow.Context) {
		_ = stillOpen.Get(own, nil)
		_ = s.release(own) // RunLocked has returned, and the lock was not lost until then
		if s.run != nil {
			s.run.unreleased = slices.DeleteFunc(s.run.unreleased, func(other *scope) bool { return other == s })
		}
	})
	if s.run != nil {
		s.run.unreleased = append(s.run.unreleased, s)
	}
	s.callAfterRelease(ctx)
	return true
}

// maxCheckTime limits the local activity of isLost.
const maxCheckTime = 2 * time.Second

// isLost reports whether the lock is known to be lost. It uses a local activity, which runs within the workflow task. If Redis
// does not respond in time, the run continues as new, because waiting would lose signals.
func (s *scope) isLost(ctx workflow.Context) (isLost bool) {
	// Near its timeout, the SDK would complete the workflow task and start another.
	timeout := min(maxCheckTime, workflow.GetInfo(ctx).WorkflowTaskTimeout/4)
	ctx = workflow.WithLocalActivityOptions(ctx, workflow.LocalActivityOptions{
		ScheduleToCloseTimeout: timeout, RetryPolicy: &temporal.RetryPolicy{MaximumAttempts: 1},
	})
	check := holdCheck{ref: s.ref}
	if s.run != nil {
		check.worker = s.run.worker
	}
	err := workflow.ExecuteLocalActivity(workflow.WithValue(ctx, checkKey, true), check.temporalRedisCheckHold).Get(ctx, &isLost)
	return err == nil && isLost
}

// holdCheck is what the local activity of isLost needs. The activity runs outside the workflow, so it must not use the scope.
type holdCheck struct {
	worker *Worker // nil only in a replay
	ref    callheader.HoldRef
}

// temporalRedisCheckHold is the local activity of isLost. Its name is in histories, and never changes.
//
//workflowcheck:ignore
func (c holdCheck) temporalRedisCheckHold(ctx context.Context) (isLost bool, _ error) {
	service := activity.GetClient(ctx).WorkflowService()
	c.worker.serverOfChecks.Store(&service)
	info := activity.GetInfo(ctx)
	return c.ref.IsLock() && c.worker.host.Holds.IsLost(ctx, info.Namespace, info.WorkflowExecution, c.ref), nil
}

// scheduleCheck passes the local activity of isLost directly to the SDK. The program's interceptors might schedule an activity
// for it, such as an audit, which would take another workflow task.
func (i *inbound) scheduleCheck(ctx workflow.Context, activityType string) workflow.Future {
	const off = callheader.Off
	writeField(ctx, &callheader.Header{Policy: callheader.Policy{Config: off, Lock: off, Status: off, Pause: off}})
	return i.sdk.ExecuteLocalActivity(ctx, activityType)
}

// releasable returns the holds that the worker may release if the run closes now. It leaves out those in which an activity
// may still be running. A waiter frees them a minute after the close, as after a termination.
func (i *inbound) releasable(ctx workflow.Context) (refs []callheader.HoldRef) {
	for _, s := range i.unreleased {
		i.cancels.update(ctx)
		isRunning := func(s *step) bool { return s.isActivity() && !s.future.IsReady() }
		hasCanceled := len(s.inside.canceled.forHeader(i.sdk.Now(ctx))) > 0
		if !hasCanceled && !slices.ContainsFunc(s.inside.steps, isRunning) && !slices.ContainsFunc(s.inside.late, isRunning) {
			refs = append(refs, s.ref)
		}
	}
	return refs
}
