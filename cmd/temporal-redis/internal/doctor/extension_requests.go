package doctor

import (
	"context"
	"time"

	activitypb "go.temporal.io/api/activity/v1"
	"go.temporal.io/api/common/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	"github.com/compozy/temporal-redis/internal/temporalapi/activityapi"
)

const (
	// extendedTimeout is the timeout that the test activities request while they run.
	extendedTimeout = time.Hour
	// raisedAttempts is the highest maximum of attempts that a worker's first requeue sets: one more than its "unlimited".
	raisedAttempts = 1<<30 + 1

	requeueReason = "requeued by temporal-redis doctor"
)

// activityRequests makes the requests about one attempt that a worker makes in package activitytask, with the values of
// the check. It retries no request.
type activityRequests struct {
	activityapi.Activity

	token     []byte
	startedAt time.Time // on the server's clock
}

func requestsAbout(service workflowservice.WorkflowServiceClient, namespace string, run workflow.Execution, activityID string) activityRequests {
	execution := &common.WorkflowExecution{WorkflowId: run.ID, RunId: run.RunID}
	return activityRequests{Service: service, Namespace: namespace, Execution: execution, ID: activityID}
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
	_, err := r.Service.RespondActivityTaskFailed(ctx, &workflowservice.RespondActivityTaskFailedRequest{
		Namespace: r.Namespace, TaskToken: r.token, ResourceId: r.ResourceID(),
		Failure: temporal.GetDefaultFailureConverter().ErrorToFailure(failure),
	})
	return err
}

// update sets the named fields of the activity's options to those of values, and returns all options.
func (r activityRequests) update(ctx context.Context, values *activitypb.ActivityOptions, fields ...string) (*activitypb.ActivityOptions, error) {
	return r.Update(ctx, values, &fieldmaskpb.FieldMask{Paths: fields})
}

func raisedOptions() *activitypb.ActivityOptions {
	return &activitypb.ActivityOptions{
		StartToCloseTimeout:    durationpb.New(extendedTimeout),
		ScheduleToCloseTimeout: durationpb.New(extendedTimeout),
		RetryPolicy:            &common.RetryPolicy{MaximumAttempts: raisedAttempts},
	}
}
