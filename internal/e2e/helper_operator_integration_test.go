//go:build integration

package e2e

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	activitypb "go.temporal.io/api/activity/v1"
	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/api/enums/v1"
	workflowpb "go.temporal.io/api/workflow/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

// pendingActivity is what the server reports about an activity that has not ended.
type pendingActivity = workflowpb.PendingActivityInfo

// describe returns what the server reports about a run.
func (s *setup) describe(ctx context.Context, workflowID, runID string) (*workflowservice.DescribeWorkflowExecutionResponse, error) {
	return s.client.WorkflowService().DescribeWorkflowExecution(ctx, &workflowservice.DescribeWorkflowExecutionRequest{
		Namespace: "default", Execution: &commonpb.WorkflowExecution{WorkflowId: workflowID, RunId: runID},
	})
}

// untilPending waits until a pending activity of the run meets the condition.
func (s *setup) untilPending(ctx context.Context, t *testing.T, run client.WorkflowRun, what string, holds func(*pendingActivity) bool) {
	t.Helper()
	testinfra.EventuallyContext(ctx, t, what, func() bool {
		described, err := s.describe(ctx, run.GetID(), run.GetRunID())
		return err == nil && slices.ContainsFunc(described.GetPendingActivities(), holds)
	})
}

// isStarted reports whether a worker has the attempt.
func isStarted(a *pendingActivity) bool { return a.GetState() == enums.PENDING_ACTIVITY_STATE_STARTED }

// hasWaited holds once a worker has had the attempt for this long.
func hasWaited(d time.Duration) func(*pendingActivity) bool {
	return func(a *pendingActivity) bool { return isStarted(a) && time.Since(a.GetLastStartedTime().AsTime()) > d }
}

func inState(state enums.PendingActivityState) func(*pendingActivity) bool {
	return func(a *pendingActivity) bool { return a.GetState() == state }
}

// pastAttempt holds once the server has counted n attempts as over.
func pastAttempt(n int32) func(*pendingActivity) bool {
	return func(a *pendingActivity) bool { return a.GetAttempt() > n }
}

func startToCloseAbove(limit time.Duration) func(*pendingActivity) bool {
	return func(a *pendingActivity) bool {
		return a.GetActivityOptions().GetStartToCloseTimeout().AsDuration() > limit
	}
}

func executionOf(run client.WorkflowRun) *commonpb.WorkflowExecution {
	return &commonpb.WorkflowExecution{WorkflowId: run.GetID(), RunId: run.GetRunID()}
}

// updateActivity changes fields of the options of the run's activity "act", as an operator does.
func (s *setup) updateActivity(ctx context.Context, t *testing.T, run client.WorkflowRun, o *activitypb.ActivityOptions, fields ...string) {
	t.Helper()
	_, err := s.client.WorkflowService().UpdateActivityOptions(ctx, &workflowservice.UpdateActivityOptionsRequest{
		Namespace:       "default",
		Execution:       executionOf(run),
		Activity:        &workflowservice.UpdateActivityOptionsRequest_Type{Type: "act"},
		ActivityOptions: o,
		UpdateMask:      &fieldmaskpb.FieldMask{Paths: fields},
	})
	must(t, err)
}

func (s *setup) setMaximumAttempts(ctx context.Context, t *testing.T, run client.WorkflowRun, n int32) {
	t.Helper()
	o := &activitypb.ActivityOptions{RetryPolicy: &commonpb.RetryPolicy{MaximumAttempts: n}}
	s.updateActivity(ctx, t, run, o, "retry_policy.maximum_attempts")
}

func (s *setup) pauseActivity(ctx context.Context, t *testing.T, run client.WorkflowRun) {
	t.Helper()
	_, err := s.client.WorkflowService().PauseActivity(ctx, &workflowservice.PauseActivityRequest{
		Namespace: "default", Execution: executionOf(run), Activity: &workflowservice.PauseActivityRequest_Type{Type: "act"},
	})
	must(t, err)
}

func (s *setup) unpauseActivity(ctx context.Context, t *testing.T, run client.WorkflowRun) {
	t.Helper()
	_, err := s.client.WorkflowService().UnpauseActivity(ctx, &workflowservice.UnpauseActivityRequest{
		Namespace: "default", Execution: executionOf(run), Activity: &workflowservice.UnpauseActivityRequest_Type{Type: "act"},
	})
	must(t, err)
}

func (s *setup) resetActivity(ctx context.Context, t *testing.T, run client.WorkflowRun) {
	t.Helper()
	_, err := s.client.WorkflowService().ResetActivity(ctx, &workflowservice.ResetActivityRequest{
		Namespace: "default", Execution: executionOf(run), Activity: &workflowservice.ResetActivityRequest_Type{Type: "act"},
	})
	must(t, err)
}

// pending returns the pending activities of a run that meet a condition.
func (s *setup) pending(ctx context.Context, t *testing.T, run client.WorkflowRun, holds func(*pendingActivity) bool) []*pendingActivity {
	t.Helper()
	described, err := s.describe(ctx, run.GetID(), run.GetRunID())
	must(t, err)
	return slices.DeleteFunc(described.GetPendingActivities(), func(a *pendingActivity) bool { return !holds(a) })
}

// untilAll waits until n pending activities of the run meet the condition.
func (s *setup) untilAll(ctx context.Context, t *testing.T, run client.WorkflowRun, n int, holds func(*pendingActivity) bool) {
	t.Helper()
	testinfra.EventuallyContext(ctx, t, fmt.Sprint(n, " activities are in the wanted state"), func() bool {
		<-time.After(50 * time.Millisecond) // the response is large
		return len(s.pending(ctx, t, run, holds)) >= n
	})
}
