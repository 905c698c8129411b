package interceptors

import (
	"context"
	"time"

	enumspb "go.temporal.io/api/enums/v1"
	historypb "go.temporal.io/api/history/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/temporalapi/history"
	"github.com/compozy/temporal-redis/notifier"
)

// publishEnd publishes in the background how a run ended, and that its successor has started.
// returned is the end by the workflow's code. It is nil if the code did not return: it panicked,
// another coroutine of the run did, or the run is only evicted from the cache and has not ended.
// wait says that the run is about to end.
//
//workflowcheck:ignore
func (w *workerInterceptor) publishEnd(info *workflow.Info, returned *notifier.Event, wait bool) {
	res, leave, closed := w.host.Enter()
	if closed != nil {
		return
	}
	at := time.Now()
	announce := func(ev notifier.Event) {
		ev.WorkflowID, ev.WorkflowType = info.WorkflowExecution.ID, info.WorkflowType.Name
		ev.ParentID = w.parentOf(info)
		publish(context.Background(), &w.options, res.Publisher, ev)
	}
	go func() {
		defer leave()
		end, next := w.findEnd(res.Temporal, info, returned, wait)
		if end.Status != "" {
			end.RunID, end.Time, end.Started = info.WorkflowExecution.RunID, at, info.WorkflowStartTime
			announce(end)
		}
		if next != "" {
			announce(notifier.Event{Status: notifier.StatusPending, RunID: next})
		}
	}()
}

// findEndTimeout limits the question how a run ended, with its retries.
const findEndTimeout = 20 * time.Second

// findEnd returns the end of a run as its history has it, and the id of its successor. Without a
// server, the end is what the code returned. The end is empty if there is nothing to publish.
func (w *workerInterceptor) findEnd(
	server workflowservice.WorkflowServiceClient, info *workflow.Info, returned *notifier.Event, wait bool,
) (end notifier.Event, next string) {
	var byCode notifier.Event
	if returned != nil {
		byCode = *returned
	}
	if server == nil {
		return byCode, ""
	}
	ctx, cancel := context.WithTimeout(context.Background(), findEndTimeout)
	defer cancel()
	run := history.Run{Namespace: info.Namespace, WorkflowID: info.WorkflowExecution.ID, RunID: info.WorkflowExecution.RunID}
	last, err := history.CloseEvent(ctx, server, run, wait)
	if err != nil {
		w.options.Logger.Warn("it is not known how a workflow ended, and not published", "op", "publish", "family", "events", "error", err)
		return notifier.Event{}, ""
	}
	if returned == nil && last.GetEventType() != enumspb.EVENT_TYPE_WORKFLOW_EXECUTION_FAILED {
		return notifier.Event{}, "" // no panic ended the run
	}
	end, next = history.EndOf(last)
	if end.Status == byCode.Status {
		end.Reason = byCode.Reason // the text in history may be encrypted
	}
	return end, next
}

// EndOf returns how a run ended, by the event that closed its history, and the id of its
// successor. Without a successor ("") the end is final. For a run that continued as new it
// returns the successor only. The returned event has Status, Reason and Final.
func EndOf(ev *historypb.HistoryEvent) (end notifier.Event, next string) { return history.EndOf(ev) }
