package history

import (
	"errors"
	"strings"
	"time"

	enumspb "go.temporal.io/api/enums/v1"
	historypb "go.temporal.io/api/history/v1"
	"go.temporal.io/sdk/temporal"

	"github.com/compozy/temporal-redis/internal/excerpt"
	"github.com/compozy/temporal-redis/notifier"
)

// EndOf reads the event that closed a run's history. It returns how the run ended, in the fields Status, Reason and
// Final of end, and the id of the next run. If there is no next run, next is "" and the end is final. For a run that
// continued as new, only next is set. For an event that closes no run, both results are zero.
func EndOf(ev *historypb.HistoryEvent) (end notifier.Event, next string) {
	switch ev.GetEventType() {
	case enumspb.EVENT_TYPE_WORKFLOW_EXECUTION_COMPLETED:
		end.Status = notifier.StatusSuccess
		next = ev.GetWorkflowExecutionCompletedEventAttributes().GetNewExecutionRunId()
	case enumspb.EVENT_TYPE_WORKFLOW_EXECUTION_FAILED:
		failed := ev.GetWorkflowExecutionFailedEventAttributes()
		end.Status = notifier.StatusFailed
		failure := temporal.GetDefaultFailureConverter().FailureToError(failed.GetFailure())
		end.Reason = ReasonOf(failure)
		if failed.GetFailure().GetEncodedAttributes() != nil { // a gRPC codec may have decrypted them
			end.Reason = TypeOf(failure)
		}
		end.Reason = ReasonOfFailedRun(end.Reason)
		next = failed.GetNewExecutionRunId()
	case enumspb.EVENT_TYPE_WORKFLOW_EXECUTION_TIMED_OUT:
		end.Status, end.Reason = notifier.StatusTimedOut, "workflow time-out"
		next = ev.GetWorkflowExecutionTimedOutEventAttributes().GetNewExecutionRunId()
	case enumspb.EVENT_TYPE_WORKFLOW_EXECUTION_CANCELED:
		end.Status, end.Reason = notifier.StatusCanceled, "canceled"
	case enumspb.EVENT_TYPE_WORKFLOW_EXECUTION_TERMINATED:
		end.Status = notifier.StatusFailed
		end.Reason = ReasonOfTermination(ev.GetWorkflowExecutionTerminatedEventAttributes().GetReason())
	case enumspb.EVENT_TYPE_WORKFLOW_EXECUTION_CONTINUED_AS_NEW:
		next = ev.GetWorkflowExecutionContinuedAsNewEventAttributes().GetNewExecutionRunId()
	}
	end.Final = end.Status != "" && next == ""
	return end, next
}

// maxReasonBytes bounds the reason in an event; the whole error is in Temporal's history.
const maxReasonBytes = 1024

// ReasonOfTermination returns Event.Reason for a run that someone has terminated with this explanation, which may be "".
func ReasonOfTermination(why string) string {
	if why == "" {
		return "terminated"
	}
	return excerpt.Line("terminated: "+why, maxReasonBytes)
}

// ReasonOfFailedRun returns Event.Reason for a run that has failed with an error of this text. Readers recognize a
// termination by the first word of the reason, so an error that starts with that word gets a prefix.
func ReasonOfFailedRun(text string) string {
	if strings.HasPrefix(text, "terminated") {
		return excerpt.Line("error: "+text, maxReasonBytes)
	}
	return text
}

// StartOf returns Event.Started for a run that was created at one time, and was due to start at another because of a
// start delay, a cron schedule or a retry's backoff. It returns the zero time if the run was not due by until.
func StartOf(created, due, until time.Time) time.Time {
	switch {
	case !due.After(created):
		return created
	case due.After(until):
		return time.Time{}
	}
	return due
}

// ReasonOf returns the beginning of an error's text, on one line, for Event.Reason. Temporal's errors
// repeat the text that they wrap, so it uses the message of the outermost ApplicationError.
func ReasonOf(err error) string {
	if err == nil {
		return ""
	}
	return excerpt.Line(MaskURLs(textOf(err)), maxReasonBytes)
}

func textOf(err error) string {
	if app, ok := errors.AsType[*temporal.ApplicationError](err); ok {
		return app.Message()
	}
	return err.Error()
}
