package activitytask

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/temporal"
)

func TestRestoreFailure_undoes_what_an_interceptor_hides_from_a_retry(t *testing.T) {
	t.Parallel()
	ours := temporal.NewApplicationErrorWithOptions("", "Ours", temporal.ApplicationErrorOptions{Category: temporal.ApplicationErrorCategoryBenign})
	replaced := temporal.NewApplicationError("", "Other")
	requeue, counted := OwnFailure{Type: "Ours", RequeueDelay: time.Minute}, OwnFailure{Type: "Ours"}
	for name, test := range map[string]struct {
		own      OwnFailure
		returned error
		attempts int32
		want     string // the failure and its causes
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
		"the end of a hold":     {own: OwnFailure{Type: "Ours", NonRetryable: true}, returned: replaced, want: "Ours final"},
	} {
		c, _, _ := begin(t, options{startToClose: time.Hour})
		c.task.policy = &commonpb.RetryPolicy{MaximumAttempts: test.attempts, NonRetryableErrorTypes: []string{"Busy"}}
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
