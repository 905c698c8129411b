package activitytask

import (
	"context"
	"math/rand/v2"
	"time"

	activitypb "go.temporal.io/api/activity/v1"
	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/fieldmaskpb"
)

// requestTimeout bounds a change of options, with its repetitions.
const requestTimeout = 15 * time.Second

// server makes the requests about one activity.
type server struct {
	service    workflowservice.WorkflowServiceClient
	namespace  string
	execution  *commonpb.WorkflowExecution
	activityID string
}

// getOptions returns the activity's options. The server has no request for that but an update of no field.
func (s *server) getOptions(ctx context.Context) (options, error) {
	return s.setOptions(ctx, options{}, options{})
}

// setOptions sets the fields in which to differs from from, and returns all options.
func (s *server) setOptions(ctx context.Context, from, to options) (present options, err error) {
	request := &workflowservice.UpdateActivityOptionsRequest{
		Namespace: s.namespace,
		Execution: s.execution,
		Activity:  &workflowservice.UpdateActivityOptionsRequest_Id{Id: s.activityID},
		ActivityOptions: &activitypb.ActivityOptions{
			StartToCloseTimeout:    durationpb.New(to.startToClose),
			ScheduleToCloseTimeout: durationpb.New(to.scheduleToClose),
			RetryPolicy:            &commonpb.RetryPolicy{MaximumAttempts: to.attempts},
		},
		UpdateMask: changed(from, to),
	}
	err = repeat(ctx, func() error {
		response, err := s.service.UpdateActivityOptions(ctx, request)
		present = optionsOf(response.GetActivityOptions())
		return err
	})
	return present, err
}

// withOptions is a message of the server that has the options of an activity.
type withOptions interface {
	GetStartToCloseTimeout() *durationpb.Duration
	GetScheduleToCloseTimeout() *durationpb.Duration
	GetRetryPolicy() *commonpb.RetryPolicy
}

func optionsOf(message withOptions) options {
	return options{
		startToClose:    message.GetStartToCloseTimeout().AsDuration(),
		scheduleToClose: message.GetScheduleToCloseTimeout().AsDuration(),
		attempts:        message.GetRetryPolicy().GetMaximumAttempts(),
	}
}

func changed(from, to options) *fieldmaskpb.FieldMask {
	mask := new(fieldmaskpb.FieldMask)
	if from.startToClose != to.startToClose {
		mask.Paths = append(mask.Paths, "start_to_close_timeout")
	}
	if from.scheduleToClose != to.scheduleToClose {
		mask.Paths = append(mask.Paths, "schedule_to_close_timeout")
	}
	if from.attempts != to.attempts {
		mask.Paths = append(mask.Paths, "retry_policy.maximum_attempts")
	}
	return mask
}

// heartbeat sends a heartbeat of the attempt with this token.
func (s *server) heartbeat(
	ctx context.Context, token string, details *commonpb.Payloads,
) (*workflowservice.RecordActivityTaskHeartbeatResponse, error) {
	request := &workflowservice.RecordActivityTaskHeartbeatRequest{Namespace: s.namespace, TaskToken: []byte(token), Details: details}
	return s.service.RecordActivityTaskHeartbeat(ctx, request)
}

// attempt returns the number of the activity's present attempt, or 0 if that is not known.
func (s *server) attempt(ctx context.Context) int32 {
	described, _ := s.service.DescribeWorkflowExecution(ctx, &workflowservice.DescribeWorkflowExecutionRequest{
		Namespace: s.namespace, Execution: s.execution,
	})
	for _, pending := range described.GetPendingActivities() {
		if pending.GetActivityId() == s.activityID {
			return pending.GetAttempt()
		}
	}
	return 0
}

// pause pauses the activity. An attempt that runs goes on.
func (s *server) pause(ctx context.Context) error {
	request := &workflowservice.PauseActivityRequest{
		Namespace: s.namespace, Execution: s.execution, Activity: &workflowservice.PauseActivityRequest_Id{Id: s.activityID},
		Reason: "temporal-redis hands the activity to another worker; unpause it if this lasts",
	}
	return repeat(ctx, func() error {
		_, err := s.service.PauseActivity(ctx, request)
		return err
	})
}

// unpause lets the activity go on after a random time of at most jitter.
func (s *server) unpause(ctx context.Context, jitter time.Duration) error {
	request := &workflowservice.UnpauseActivityRequest{
		Namespace: s.namespace, Execution: s.execution, Activity: &workflowservice.UnpauseActivityRequest_Id{Id: s.activityID},
		Jitter: durationpb.New(jitter),
	}
	return repeat(ctx, func() error {
		_, err := s.service.UnpauseActivity(ctx, request)
		return err
	})
}

// repeat repeats a request until the server has given a final answer, or ctx ends. The server may be busy
// or limit the namespace's rate, so the pauses double.
func repeat(ctx context.Context, request func() error) error {
	pause := 50 * time.Millisecond
	for {
		err := request()
		if err == nil || isFinal(err) {
			return err
		}
		select {
		case <-time.After(pause/2 + rand.N(pause)):
		case <-ctx.Done():
			return err
		}
		pause *= 2
	}
}

// isFinal reports whether the server would fail the same request in the same way.
func isFinal(err error) bool { return isRefusal(err) || isGone(err) }

// isRefusal reports whether the server does not have the request, or does not allow it.
func isRefusal(err error) bool {
	switch serviceerror.ToStatus(err).Code() {
	case codes.Unimplemented, codes.PermissionDenied, codes.InvalidArgument:
		return true
	}
	return false
}

// isGone reports whether the activity or its workflow has ended.
func isGone(err error) bool { return serviceerror.ToStatus(err).Code() == codes.NotFound }
