package activitytask

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	commandpb "go.temporal.io/api/command/v1"
	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/temporal"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"
)

func TestRestoreFailure_undoes_what_an_interceptor_hides_from_a_retry(t *testing.T) {
	t.Parallel()
	ours := temporal.NewApplicationErrorWithOptions("", "Ours", temporal.ApplicationErrorOptions{Category: temporal.ApplicationErrorCategoryBenign})
	replaced := temporal.NewApplicationError("", "Other")
	delayed := temporal.NewApplicationErrorWithOptions("", "Other", temporal.ApplicationErrorOptions{NextRetryDelay: time.Second})
	requeue, counted := OwnFailure{Type: "Ours", RequeueDelay: time.Minute}, OwnFailure{Type: "Ours"}
	for name, test := range map[string]struct {
		own      OwnFailure
		returned error
		attempts int32
		backoff  time.Duration // schedule-to-close is an hour
		want     string        // the failure and its causes
	}{
		"the code's error":      {returned: replaced, want: "Other"},
		"a wrapped requeue":     {own: requeue, returned: fmt.Errorf("a: %w", ours), want: "Ours benign 1m0s, Ours benign"},
		"a replaced requeue":    {own: requeue, returned: errors.New("b"), attempts: 1, want: "Ours benign 1m0s"},
		"a non-retryable error": {own: requeue, returned: temporal.NewNonRetryableApplicationError("", "Other", nil), want: "Other final"},
		"a non-retryable type":  {own: requeue, returned: temporal.NewApplicationError("", "Busy"), want: "Busy"},
		"a hidden final type":   {own: OwnFailure{Type: "Busy", RequeueDelay: time.Second}, returned: replaced, want: "Other benign 1s"},
		"an unchanged outage":   {own: counted, returned: ours, want: "Ours benign"},
		"a wrapped outage":      {own: counted, returned: temporal.NewApplicationErrorWithCause("", "Other", ours), want: "Other, Ours benign"},
		"a replaced outage":     {own: counted, returned: replaced, attempts: 2, want: "Other, Ours benign"},
		"a copy of the type":    {own: counted, returned: temporal.NewApplicationError("", "Ours"), want: "Ours, Ours benign"},
		"the last attempt":      {own: counted, returned: replaced, attempts: 1, want: "Other"},
		"no time for a retry":   {own: counted, returned: replaced, backoff: 2 * time.Hour, want: "Other"},
		"a delay of its own":    {own: counted, returned: delayed, backoff: 2 * time.Hour, want: "Other 1s, Ours benign"},
		"inside a lost hold":    {own: OwnFailure{NonRetryable: true}, returned: replaced, want: "Other final"},
		"the end of a hold":     {own: OwnFailure{Type: "Ours", NonRetryable: true}, returned: replaced, want: "Ours final"},
	} {
		c, _, _ := begin(t, options{startToClose: time.Hour, scheduleToClose: time.Hour})
		c.task.policy = &commonpb.RetryPolicy{MaximumAttempts: test.attempts, NonRetryableErrorTypes: []string{"Busy"}, InitialInterval: durationpb.New(test.backoff)}
		c.FailsWith(test.own)
		failure := temporal.GetDefaultFailureConverter().ErrorToFailure(test.returned)
		restoreFailure(&workflowservice.RespondActivityTaskFailedRequest{TaskToken: []byte(c.task.token), Failure: failure})

		var chain []string
		for ; failure != nil; failure = failure.GetCause() {
			info := failure.GetApplicationFailureInfo()
			text := info.GetType()
			if info.GetCategory() != 0 {
				text += " benign"
			}
			if info.GetNextRetryDelay() != nil {
				text += " " + info.GetNextRetryDelay().AsDuration().String()
			}
			if info.GetNonRetryable() {
				text += " final"
			}
			chain = append(chain, text)
		}
		if got := strings.Join(chain, ", "); got != test.want {
			t.Errorf("%s: got %q; want %q", name, got, test.want)
		}
	}
}

func TestEagerTask_has_the_retry_policy_of_its_command(t *testing.T) {
	t.Parallel()
	schedule := func(id string, policy *commonpb.RetryPolicy) *commandpb.Command {
		return &commandpb.Command{Attributes: &commandpb.Command_ScheduleActivityTaskCommandAttributes{
			ScheduleActivityTaskCommandAttributes: &commandpb.ScheduleActivityTaskCommandAttributes{ActivityId: id, RetryPolicy: policy},
		}}
	}
	completion := &workflowservice.RespondWorkflowTaskCompletedRequest{Commands: []*commandpb.Command{
		{}, schedule("5", nil), schedule("6", &commonpb.RetryPolicy{NonRetryableErrorTypes: []string{"Busy"}, InitialInterval: durationpb.New(time.Hour)}),
	}}
	eager := &workflowservice.PollActivityTaskQueueResponse{
		TaskToken: []byte(t.Name()), ActivityId: "6", Attempt: 1, WorkflowExecution: &commonpb.WorkflowExecution{WorkflowId: "w"},
		ScheduledTime: timestamppb.Now(), StartToCloseTimeout: durationpb.New(time.Minute), ScheduleToCloseTimeout: durationpb.New(time.Hour),
	}
	newConnection().arrive(completion, eager, nil, nil, "")
	c := clockOf(eager.GetTaskToken())
	defer c.forget()

	c.FailsWith(OwnFailure{Type: "Ours", RequeueDelay: time.Second})
	failure := temporal.GetDefaultFailureConverter().ErrorToFailure(temporal.NewApplicationError("", "Busy"))
	restoreFailure(&workflowservice.RespondActivityTaskFailedRequest{TaskToken: eager.GetTaskToken(), Failure: failure})
	if got := failure.GetApplicationFailureInfo().GetType(); got != "Busy" {
		t.Errorf("got the type %s; want the final one of the interceptor", got)
	}
	if c.HasTimeForRetry(nil) {
		t.Error("the attempt expects a retry, although its backoff outlasts schedule-to-close")
	}
}
