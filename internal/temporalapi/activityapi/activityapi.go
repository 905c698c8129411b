// Package activityapi makes the requests of Temporal's preview API about one activity of a workflow: it updates,
// pauses and unpauses the activity. Workers use it through package activitytask, and doctor checks a server with the
// same requests.
//
// Temporal has announced a successor for each of these calls. If the server responds Unimplemented to a call, this
// package sends the successor. It retries no request; see [Activity.Send].
package activityapi

import (
	"context"
	"time"

	activitypb "go.temporal.io/api/activity/v1"
	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/api/serviceerror"
	workflowpb "go.temporal.io/api/workflow/v1"
	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"
)

// ErrNotPending is the NotFound error of an activity that has closed.
var ErrNotPending = serviceerror.NewNotFound("the activity is not pending")

// Activity is an activity of a workflow on a server.
type Activity struct {
	Service   workflowservice.WorkflowServiceClient
	Namespace string
	Execution *commonpb.WorkflowExecution
	ID        string
	// Send wraps each call of Update, Pause and Unpause, and separately its successor. It may repeat the request.
	// Defaults to sending the request once.
	Send func(request func() error) error
}

// Update sets the fields of the activity's options that are in mask, and returns all options. With an empty mask it
// changes nothing, but wakes an activity that waits for its retry.
func (a Activity) Update(ctx context.Context, values *activitypb.ActivityOptions, mask *fieldmaskpb.FieldMask) (*activitypb.ActivityOptions, error) {
	var present *activitypb.ActivityOptions
	err := a.orSuccessor(func() error {
		response, err := a.Service.UpdateActivityOptions(ctx, &workflowservice.UpdateActivityOptionsRequest{
			Namespace: a.Namespace, Execution: a.Execution, Activity: &workflowservice.UpdateActivityOptionsRequest_Id{Id: a.ID},
			ActivityOptions: values, UpdateMask: mask,
		})
		present = response.GetActivityOptions()
		return err
	}, func() (err error) {
		present, err = a.updateBySuccessor(ctx, values, mask)
		return err
	})
	return present, err
}

func (a Activity) updateBySuccessor(
	ctx context.Context, values *activitypb.ActivityOptions, mask *fieldmaskpb.FieldMask,
) (*activitypb.ActivityOptions, error) {
	// The successor rejects an update without fields, so write back one that workers never change. Reading is not enough:
	// callers rely on the update to wake a requeued activity, and to learn whether the server accepts updates.
	// If an operator changes the heartbeat timeout between the two requests, that change is lost.
	if len(mask.GetPaths()) == 0 {
		pending, err := a.Describe(ctx)
		if err != nil {
			return nil, err
		}
		values, mask = pending.GetActivityOptions(), &fieldmaskpb.FieldMask{Paths: []string{"heartbeat_timeout"}}
	}
	response, err := a.Service.UpdateActivityExecutionOptions(ctx, &workflowservice.UpdateActivityExecutionOptionsRequest{
		Namespace: a.Namespace, WorkflowId: a.Execution.GetWorkflowId(), RunId: a.Execution.GetRunId(), ActivityId: a.ID,
		ResourceId: a.ResourceID(), ActivityOptions: values, UpdateMask: mask,
	})
	return response.GetActivityOptions(), err
}

// Pause pauses the activity. A running attempt continues.
func (a Activity) Pause(ctx context.Context, reason string) error {
	return a.orSuccessor(func() error {
		_, err := a.Service.PauseActivity(ctx, &workflowservice.PauseActivityRequest{
			Namespace: a.Namespace, Execution: a.Execution, Activity: &workflowservice.PauseActivityRequest_Id{Id: a.ID}, Reason: reason,
		})
		return err
	}, func() error {
		_, err := a.Service.PauseActivityExecution(ctx, &workflowservice.PauseActivityExecutionRequest{
			Namespace: a.Namespace, WorkflowId: a.Execution.GetWorkflowId(), RunId: a.Execution.GetRunId(), ActivityId: a.ID,
			ResourceId: a.ResourceID(), Reason: reason,
		})
		return err
	})
}

// Unpause resumes the activity after a random time of at most jitter.
func (a Activity) Unpause(ctx context.Context, jitter time.Duration) error {
	return a.orSuccessor(func() error {
		_, err := a.Service.UnpauseActivity(ctx, &workflowservice.UnpauseActivityRequest{
			Namespace: a.Namespace, Execution: a.Execution, Activity: &workflowservice.UnpauseActivityRequest_Id{Id: a.ID},
			Jitter: durationpb.New(jitter),
		})
		return err
	}, func() error {
		_, err := a.Service.UnpauseActivityExecution(ctx, &workflowservice.UnpauseActivityExecutionRequest{
			Namespace: a.Namespace, WorkflowId: a.Execution.GetWorkflowId(), RunId: a.Execution.GetRunId(), ActivityId: a.ID,
			ResourceId: a.ResourceID(), Jitter: durationpb.New(jitter),
		})
		return err
	})
}

// Describe returns the server's information about the activity, or ErrNotPending. To get it, Describe has to fetch all
// pending activities of the workflow.
func (a Activity) Describe(ctx context.Context) (*workflowpb.PendingActivityInfo, error) {
	response, err := a.Service.DescribeWorkflowExecution(ctx, &workflowservice.DescribeWorkflowExecutionRequest{
		Namespace: a.Namespace, Execution: a.Execution,
	})
	if err != nil {
		return nil, err
	}
	if response.GetWorkflowExecutionInfo().GetCloseTime() != nil { // a closed workflow still lists its activities
		return nil, ErrNotPending
	}
	for _, pending := range response.GetPendingActivities() {
		if pending.GetActivityId() == a.ID {
			return pending, nil
		}
	}
	return nil, ErrNotPending
}

// ResourceID is what proxies in front of Temporal route a request by.
func (a Activity) ResourceID() string { return "workflow:" + a.Execution.GetWorkflowId() }

// orSuccessor sends request, and then successor if the server no longer implements request.
func (a Activity) orSuccessor(request, successor func() error) error {
	err := a.send(request)
	if serviceerror.ToStatus(err).Code() == codes.Unimplemented {
		return a.send(successor)
	}
	return err
}

func (a Activity) send(request func() error) error {
	if a.Send == nil {
		return request()
	}
	return a.Send(request)
}
