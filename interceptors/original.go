package interceptors

import (
	"context"
	"slices"
	"time"

	enumspb "go.temporal.io/api/enums/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
)

// original is the author's activity options, in the header of activities that may wait for Redis.
// Versions before 0.4 scheduled these with longer time-outs, and their workers wait only if the header has
// this.
type original struct {
	// Attempts is the retry policy's MaximumAttempts; 0 has no bound.
	Attempts int32 `json:"attempts,omitempty"`
	// Bound is the MaximumAttempts that the server got; 0 has no bound.
	Bound int32 `json:"bound,omitempty"`
	// StartToClose and ScheduleToClose are the time-outs; 0: not set.
	StartToClose    time.Duration `json:"start_to_close,omitempty"`
	ScheduleToClose time.Duration `json:"schedule_to_close,omitempty"`
	// TimeoutEnds says that the retry policy excludes StartToClose time-outs.
	TimeoutEnds bool `json:"timeout_ends,omitempty"`
	// Locked says that the activity runs under a lock.
	Locked bool `json:"locked,omitempty"`
	// Initial, Coefficient and Maximum are the retry policy's intervals; 0: not set.
	Initial     time.Duration `json:"initial,omitempty"`
	Coefficient float64       `json:"coefficient,omitempty"`
	Maximum     time.Duration `json:"maximum,omitempty"`
}

// noteOptions notes the options of the activity that is about to be scheduled. It changes none.
func (e *envelope) noteOptions(given workflow.ActivityOptions, waitsForRedis, locked bool) {
	var retry temporal.RetryPolicy
	if given.RetryPolicy != nil {
		retry = *given.RetryPolicy
	}
	e.Attempts = &retry.MaximumAttempts
	if !waitsForRedis {
		return
	}
	e.Original = &original{
		Attempts: retry.MaximumAttempts, Bound: retry.MaximumAttempts, Locked: locked,
		StartToClose: given.StartToCloseTimeout, ScheduleToClose: given.ScheduleToCloseTimeout,
		Initial: retry.InitialInterval, Coefficient: retry.BackoffCoefficient, Maximum: retry.MaximumInterval,
		TimeoutEnds: slices.Contains(retry.NonRetryableErrorTypes, "TemporalTimeout:"+enumspb.TIMEOUT_TYPE_START_TO_CLOSE.String()),
	}
}

// widened returns the author's options if a version before 0.4 has scheduled the activity, else nil.
func (e *envelope) widened() *original {
	if e.Attempts != nil {
		return nil
	}
	return e.Original
}

// call returns what the attempt's clock has to know.
func (a *attempt) call(ctx context.Context) activitytask.Call {
	call := activitytask.Call{OnRefusal: a.worker.logRefusalByTemporal}
	if a.asksServer() {
		call.Service = func() workflowservice.WorkflowServiceClient { return a.outbound.GetClient(ctx).WorkflowService() }
	}
	if a.env.Attempts != nil {
		call.Known, call.Attempts = true, *a.env.Attempts
	}
	if author := a.env.widened(); author != nil {
		call.Known, call.Attempts, call.Unlimited = true, author.Bound, a.env.Limits != nil
		call.StartToClose, call.ScheduleToClose = author.StartToClose, author.ScheduleToClose
	}
	return call
}

// hasNoAttemptLeft reports whether the server has started more attempts than the author allows. Version 0.1
// told it no bound.
func (a *attempt) hasNoAttemptLeft() bool {
	limits := a.env.Limits
	return limits != nil && limits.Attempts > 0 && a.info.Attempt-a.clock.GivenBack() > limits.Attempts
}

func errNoAttemptLeft() error {
	return temporal.NewNonRetryableApplicationError("the activity has used all attempts that its retry policy allows", "", nil)
}
