package interceptors

import (
	"context"
	"log/slog"
	"time"

	enumspb "go.temporal.io/api/enums/v1"
	historypb "go.temporal.io/api/history/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/temporalapi/history"
	"github.com/compozy/temporal-redis/notifier"
)

// codeEnd says how the code of a run has ended. The run itself may end in another way, which only the server knows.
type codeEnd struct {
	how   codeEnding
	event notifier.Event // if the code returned: see endOfCode
}

type codeEnding int

const (
	codeReturned codeEnding = iota
	panicked
	// interrupted: another coroutine of the run has panicked, or the run is only evicted from the cache and goes on.
	interrupted
)

// endOfCode returns the end of a run whose code returned err, or an empty event if the run
// continues as new. A time-out inside the workflow that the code returns is a failure; a time-out
// of the run itself is known only to the server, as is whether a retry follows.
func endOfCode(info *workflow.Info, err error) notifier.Event {
	switch {
	case err == nil:
		return notifier.Event{Status: notifier.StatusSuccess, Final: info.CronSchedule == ""}
	case temporal.IsCanceledError(err):
		return notifier.Event{Status: notifier.StatusCanceled, Reason: history.ReasonOf(err), Final: true}
	case workflow.IsContinueAsNewError(err):
		return notifier.Event{}
	}
	mayRunAgain := info.CronSchedule != "" || info.RetryPolicy != nil
	return notifier.Event{Status: notifier.StatusFailed, Reason: history.ReasonOf(err), Final: !mayRunAgain}
}

// publishEnd publishes in the background how a run ended, and that its successor has started.
//
//workflowcheck:ignore
func publishEnd(w *workerInterceptor, info *workflow.Info, code codeEnd) {
	res, leave, err := w.host.Enter()
	if err != nil { // the plugin is closed, or this is a replayer
		return
	}
	endedAt := time.Now()
	announce := func(ev notifier.Event) {
		ev.WorkflowID = info.WorkflowExecution.ID
		ev.WorkflowType = info.WorkflowType.Name
		ev.ParentID = parentOf(&w.options, info)
		publish(context.Background(), &w.options, res.Publisher, ev)
	}
	go func() {
		defer leave()
		end, nextRunID := findEnd(w.options.Logger, res.Temporal, info, code)
		if end.Status != "" {
			end.RunID = info.WorkflowExecution.RunID
			end.Started = info.WorkflowStartTime
			end.Time = endedAt
			announce(end)
		}
		if nextRunID != "" {
			announce(notifier.Event{Status: notifier.StatusPending, RunID: nextRunID})
		}
	}()
}

// findEndTimeout limits the question how a run ended, with its retries.
const findEndTimeout = 20 * time.Second

// findEnd returns the end of a run as its history has it, and the id of its successor. Without a
// server, the end is what the code returned. The end is empty if there is nothing to publish.
func findEnd(
	logger *slog.Logger, server workflowservice.WorkflowServiceClient, info *workflow.Info, code codeEnd,
) (end notifier.Event, nextRunID string) {
	if server == nil {
		return code.event, ""
	}
	ctx, cancel := context.WithTimeout(context.Background(), findEndTimeout)
	defer cancel()
	run := history.Run{Namespace: info.Namespace, WorkflowID: info.WorkflowExecution.ID, RunID: info.WorkflowExecution.RunID}
	isAboutToEnd := code.how != interrupted
	last, err := history.CloseEvent(ctx, server, run, isAboutToEnd)
	if err != nil {
		logger.Warn("it is not known how a workflow ended, and not published", "op", "publish", "family", "events", "error", err)
		return notifier.Event{}, ""
	}
	if code.how != codeReturned && last.GetEventType() != enumspb.EVENT_TYPE_WORKFLOW_EXECUTION_FAILED {
		return notifier.Event{}, "" // no panic ended the run
	}

	end, nextRunID = history.EndOf(last)
	if end.Status == code.event.Status {
		end.Reason = code.event.Reason // the text in history may be encrypted
	}
	return end, nextRunID
}

// EndOf returns how a run ended, by the event that closed its history, and the id of its
// successor. Without a successor ("") the end is final. For a run that continued as new it
// returns the successor only. The returned event has Status, Reason and Final.
func EndOf(ev *historypb.HistoryEvent) (end notifier.Event, next string) { return history.EndOf(ev) }
