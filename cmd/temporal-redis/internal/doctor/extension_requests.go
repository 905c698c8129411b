package doctor

import (
	"context"
	"time"

	activitypb "go.temporal.io/api/activity/v1"
	"go.temporal.io/api/common/v1"
	"go.temporal.io/api/serviceerror"
	workflowpb "go.temporal.io/api/workflow/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/temporal"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"
)

const (
	// extendedTimeout is the timeout that the test activities request while they run.
	extendedTimeout = time.Hour
	// raisedAttempts is the highest maximum of attempts that a worker's first requeue sets: one more than its "unlimited".
	raisedAttempts = 1<<30 + 1

	requeueReason = "requeued by temporal-redis doctor"
)

// activityRequests makes the requests about one attempt that a worker makes in package activitytask. Like a worker, it
// falls back to the announced successor of a call if the server responds Unimplemented. It retries no request.
type activityRequests struct {
	service                                  workflowservice.WorkflowServiceClient
	namespace, workflowID, runID, activityID string

	token     []byte
	startedAt time.Time // on the server's clock
}

// extend sets the activity's timeouts to extendedTimeout.
func (r activityRequests) extend(ctx context.Context) error {
	_, err := r.update(ctx, raisedOptions(), "start_to_close_timeout", "schedule_to_close_timeout")
	return err
}

// addAttempt raises the maximum of attempts together with the timeouts, as before a requeue, and returns all options.
func (r activityRequests) addAttempt(ctx context.Context) (*activitypb.ActivityOptions, error) {
	return r.update(ctx, raisedOptions(), "start_to_close_timeout", "schedule_to_close_timeout", "retry_policy.maximum_attempts")
}

// updateNoField returns the activity's options. It also wakes an activity that waits for its retry.
func (r activityRequests) updateNoField(ctx context.Context) (*activitypb.ActivityOptions, error) {
	return r.update(ctx, &activitypb.ActivityOptions{})
}

// fail ends the attempt with a failure that asks for a retry after delay.
func (r activityRequests) fail(ctx context.Context, delay time.Duration) error {
	failure := temporal.NewApplicationErrorWithOptions(requeueReason, "", temporal.ApplicationErrorOptions{NextRetryDelay: delay})
	_, err := r.service.RespondActivityTaskFailed(ctx, &workflowservice.RespondActivityTaskFailedRequest{
		Namespace: r.namespace, TaskToken: r.token, ResourceId: r.resourceID(),
		Failure: temporal.GetDefaultFailureConverter().ErrorToFailure(failure),
	})
	return err
}

func (r activityRequests) pause(ctx context.Context) error {
	_, err := r.service.PauseActivity(ctx, &workflowservice.PauseActivityRequest{
		Namespace: r.namespace, Execution: r.execution(), Activity: &workflowservice.PauseActivityRequest_Id{Id: r.activityID},
		Reason: requeueReason,
	})
	if codeOf(err) == codes.Unimplemented {
		_, err = r.service.PauseActivityExecution(ctx, &workflowservice.PauseActivityExecutionRequest{
			Namespace: r.namespace, WorkflowId: r.workflowID, RunId: r.runID, ActivityId: r.activityID, ResourceId: r.resourceID(),
			Reason: requeueReason,
		})
	}
	return err
}

// unpause resumes the activity after a random time of at most jitter.
func (r activityRequests) unpause(ctx context.Context, jitter time.Duration) error {
	_, err := r.service.UnpauseActivity(ctx, &workflowservice.UnpauseActivityRequest{
		Namespace: r.namespace, Execution: r.execution(), Activity: &workflowservice.UnpauseActivityRequest_Id{Id: r.activityID},
		Jitter: durationpb.New(jitter),
	})
	if codeOf(err) == codes.Unimplemented {
		_, err = r.service.UnpauseActivityExecution(ctx, &workflowservice.UnpauseActivityExecutionRequest{
			Namespace: r.namespace, WorkflowId: r.workflowID, RunId: r.runID, ActivityId: r.activityID, ResourceId: r.resourceID(),
			Jitter: durationpb.New(jitter),
		})
	}
	return err
}

// describe returns what the server knows of the activity, or a NotFound error if the activity has closed.
func (r activityRequests) describe(ctx context.Context) (*workflowpb.PendingActivityInfo, error) {
	response, err := r.service.DescribeWorkflowExecution(ctx, &workflowservice.DescribeWorkflowExecutionRequest{
		Namespace: r.namespace, Execution: r.execution(),
	})
	if err != nil {
		return nil, err
	}
	isOpen := response.GetWorkflowExecutionInfo().GetCloseTime() == nil // a closed workflow still lists its activities
	for _, pending := range response.GetPendingActivities() {
		if isOpen && pending.GetActivityId() == r.activityID {
			return pending, nil
		}
	}
	return nil, serviceerror.NewNotFound("the activity is not pending")
}

// update sets the named fields of the activity's options to those of values, and returns all options.
func (r activityRequests) update(ctx context.Context, values *activitypb.ActivityOptions, fields ...string) (*activitypb.ActivityOptions, error) {
	response, err := r.service.UpdateActivityOptions(ctx, &workflowservice.UpdateActivityOptionsRequest{
		Namespace: r.namespace, Execution: r.execution(), Activity: &workflowservice.UpdateActivityOptionsRequest_Id{Id: r.activityID},
		ActivityOptions: values, UpdateMask: &fieldmaskpb.FieldMask{Paths: fields},
	})
	if codeOf(err) == codes.Unimplemented {
		return r.updateBySuccessor(ctx, values, fields)
	}
	return response.GetActivityOptions(), err
}

func (r activityRequests) updateBySuccessor(
	ctx context.Context, values *activitypb.ActivityOptions, fields []string,
) (*activitypb.ActivityOptions, error) {
	if len(fields) == 0 { // the successor rejects an update of no field, so workers write back the heartbeat timeout
		pending, err := r.describe(ctx)
		if err != nil {
			return nil, err
		}
		values, fields = pending.GetActivityOptions(), []string{"heartbeat_timeout"}
	}
	response, err := r.service.UpdateActivityExecutionOptions(ctx, &workflowservice.UpdateActivityExecutionOptionsRequest{
		Namespace: r.namespace, WorkflowId: r.workflowID, RunId: r.runID, ActivityId: r.activityID, ResourceId: r.resourceID(),
		ActivityOptions: values, UpdateMask: &fieldmaskpb.FieldMask{Paths: fields},
	})
	return response.GetActivityOptions(), err
}

func (r activityRequests) execution() *common.WorkflowExecution {
	return &common.WorkflowExecution{WorkflowId: r.workflowID, RunId: r.runID}
}

// resourceID is what proxies in front of Temporal route a request by.
func (r activityRequests) resourceID() string { return "workflow:" + r.workflowID }

func raisedOptions() *activitypb.ActivityOptions {
	return &activitypb.ActivityOptions{
		StartToCloseTimeout:    durationpb.New(extendedTimeout),
		ScheduleToCloseTimeout: durationpb.New(extendedTimeout),
		RetryPolicy:            &common.RetryPolicy{MaximumAttempts: raisedAttempts},
	}
}
