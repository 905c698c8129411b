package workflowrun

import (
	"context"
	"slices"
	"sync"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/temporalapi/callheader"
	"github.com/compozy/temporal-redis/internal/temporalapi/sdkside"
)

// This file ends a hold whose function returns a continue-as-new. The function has drained its signals and built the next
// run's arguments, so the run has to close in this workflow task: any signal, update or cancellation of a later task would
// be lost. That rules out the activity that releases. Instead, the worker releases the hold once Temporal has closed the run
// (ending.go).

// leaveToWorker arranges the release without a further workflow task, unless it has to wait for activities. If it returns
// false, the caller has to release the hold.
func (s *scope) leaveToWorker(ctx workflow.Context) bool {
	if inTestEnvironment(ctx) { // there is no server that could confirm the end of the run
		return false
	}
	s.requirePlugin(ctx)
	// An activity that the function has not canceled would be dropped with the run, so it is awaited even at the price of
	// signals. Canceled activities are awaited only if that costs none.
	isRunning := func(s *step) bool { return !s.future.IsReady() }
	if s.run != nil && (!s.run.receivesMessages || s.inside.hasActivity(isRunning)) {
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

// hasActivity reports whether a condition holds for any activity that the function has started.
func (in *inside) hasActivity(condition func(*step) bool) bool {
	return slices.ContainsFunc(slices.Concat(in.steps, in.late), func(s *step) bool { return s.isActivity() && condition(s) })
}

// isLost reports whether the lock is known to be lost. It asks Redis in a side effect. A local activity would wait for a
// slot, possibly beyond the workflow task, and the program's interceptors could reject it.
func (s *scope) isLost(ctx workflow.Context) (isLost bool) {
	if !s.ref.IsLock() {
		return false
	}
	err := workflow.SideEffect(ctx, func(ctx workflow.Context) any { return s.run.checkLock(ctx, s.ref) }).Get(&isLost)
	return err == nil && isLost
}

// maxCheckTime is how long the checks of one workflow task may take together. Without a response from Redis, the run
// continues as new, because a longer wait would lose signals.
const maxCheckTime = 2 * time.Second

// lockChecks is the time limit of checkLock. No command depends on it.
type lockChecks struct {
	task     int // the length of history when deadline was set
	deadline time.Time
}

// checkLock is the side effect of scope.isLost.
//
//workflowcheck:ignore
func (i *inbound) checkLock(ctx workflow.Context, ref callheader.HoldRef) (isLost bool) {
	if task := i.info.GetCurrentHistoryLength(); task != i.checks.task {
		i.checks = lockChecks{task: task, deadline: time.Now().Add(min(maxCheckTime, i.info.WorkflowTaskTimeout/4))}
	}
	limited, cancel := context.WithDeadline(context.Background(), i.checks.deadline)
	defer cancel()
	sdkside.WithoutDeadlockDetection(ctx, func() {
		isLost = i.worker.holds.IsLost(limited, i.info.Namespace, i.info.WorkflowExecution, ref)
	})
	return isLost
}

// leftHold is a hold that the worker releases if the current workflow task closes the run.
type leftHold struct {
	ref             callheader.HoldRef
	mayHaveActivity bool // an activity inside may still be running
}

func (i *inbound) leftHolds() (left []leftHold) {
	for _, s := range i.unreleased {
		left = append(left, leftHold{ref: s.ref, mayHaveActivity: s.inside.hasActivity((*step).mayBeOpen)})
	}
	return left
}

// releaseLeft releases the holds of a closed run, unless activities inside were open at its end. A waiter frees such a hold
// a minute after the close, as after a termination.
//
//workflowcheck:ignore
func releaseLeft(ctx context.Context, w *Worker, server workflowservice.WorkflowServiceClient, info *workflow.Info, left []leftHold) {
	hadOpenActivities := sync.OnceValue(func() bool {
		ctx, cancel := context.WithTimeout(ctx, describeTimeout)
		defer cancel()
		run := &commonpb.WorkflowExecution{WorkflowId: info.WorkflowExecution.ID, RunId: info.WorkflowExecution.RunID}
		request := &workflowservice.DescribeWorkflowExecutionRequest{Namespace: info.Namespace, Execution: run}
		described, err := server.DescribeWorkflowExecution(ctx, request)
		return err != nil || len(described.GetPendingActivities()) > 0
	})
	for _, hold := range left {
		if !hold.mayHaveActivity || !hadOpenActivities() {
			w.holds.Release(ctx, info.Namespace, info.WorkflowExecution, hold.ref)
		}
	}
}

const describeTimeout = 10 * time.Second
