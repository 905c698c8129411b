// Package statussource asks Temporal for the status of a run and of its tasks, and answers with the
// events that the plugin would have published. The history has what has ended, and the description
// of the run what has not.
package statussource

import (
	"context"
	"errors"
	"fmt"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	enumspb "go.temporal.io/api/enums/v1"
	historypb "go.temporal.io/api/history/v1"
	"go.temporal.io/api/serviceerror"
	workflowpb "go.temporal.io/api/workflow/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"

	"github.com/compozy/temporal-redis/internal/temporalapi/history"
	"github.com/compozy/temporal-redis/notifier"
)

// Conventions say how to read what the plugin's interceptors leave in Temporal.
type Conventions struct {
	// TaskOf returns the task and the number of the call of a scheduled activity, and whether the
	// plugin publishes its status.
	TaskOf func(header *commonpb.Header, activityType string) (task string, call int64, published bool)
	// NeedsRedis reports whether an activity surely waits while Redis is away.
	NeedsRedis func(header *commonpb.Header) bool
	// LongestWait is how long an attempt waits for Redis before it ends.
	LongestWait time.Duration
	// Waits says why a task waits after an attempt that was given back, by the type of its ApplicationError.
	Waits map[string]Wait
	// TimeoutErrors are the types of ApplicationErrors that stand for a time-out.
	TimeoutErrors []string
}

// Wait is the status and the reason of a task that waits.
type Wait struct {
	Status notifier.Status
	Reason string
}

// maxHistory is the number of events up to which a history is read.
const maxHistory = 10_000

// States returns the state of the newest run of a workflow id and those of its tasks, or nothing if the
// id is unknown. It leaves out the tasks of a history that is longer than maxHistory.
func States(ctx context.Context, c client.Client, workflowID string, conventions Conventions) ([]notifier.Event, error) {
	described, err := describe(ctx, c, workflowID)
	if described == nil {
		return nil, err
	}
	info := described.GetWorkflowExecutionInfo()
	if info.GetHistoryLength() > maxHistory {
		run, err := readEnd(ctx, c, info)
		if err != nil {
			return nil, err
		}
		return []notifier.Event{run}, nil
	}
	found := newTasks(conventions, notifier.AwaySince(ctx))
	run, err := readHistory(ctx, c, info, enumspb.HISTORY_EVENT_FILTER_TYPE_ALL_EVENT, found.addEvent)
	if err != nil {
		return nil, err
	}
	for _, activity := range described.GetPendingActivities() {
		found.addPending(activity)
	}
	return append([]notifier.Event{run}, found.statesIn(run)...), nil
}

// Run returns the state of the newest run of a workflow id, or the zero Event if the id is unknown.
func Run(ctx context.Context, c client.Client, workflowID string) (notifier.Event, error) {
	described, err := describe(ctx, c, workflowID)
	if described == nil {
		return notifier.Event{}, err
	}
	return readEnd(ctx, c, described.GetWorkflowExecutionInfo())
}

// describe returns what the server knows of the newest run, or nil if it knows none.
func describe(ctx context.Context, c client.Client, workflowID string) (*workflowservice.DescribeWorkflowExecutionResponse, error) {
	described, err := c.DescribeWorkflowExecution(ctx, workflowID, "")
	if _, unknown := errors.AsType[*serviceerror.NotFound](err); unknown {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("worker: describe the workflow: %w", err)
	}
	return described, nil
}

// readEnd returns the state of a run, for which it reads at most the last event of its history.
func readEnd(ctx context.Context, c client.Client, info *workflowpb.WorkflowExecutionInfo) (notifier.Event, error) {
	if info.GetCloseTime() == nil {
		return running(info), nil
	}
	return readHistory(ctx, c, info, enumspb.HISTORY_EVENT_FILTER_TYPE_CLOSE_EVENT, func(*historypb.HistoryEvent) {})
}

// readHistory passes the events of a run's history to visit, and returns the state of the run. A run that
// continued as new counts as running, since its successor reports the end.
func readHistory(
	ctx context.Context, c client.Client, info *workflowpb.WorkflowExecutionInfo,
	which enumspb.HistoryEventFilterType, visit func(*historypb.HistoryEvent),
) (notifier.Event, error) {
	run := running(info)
	events := c.GetWorkflowHistory(ctx, info.GetExecution().GetWorkflowId(), run.RunID, false, which)
	for events.HasNext() {
		ev, err := events.Next()
		if err != nil {
			return run, fmt.Errorf("worker: read the history: %w", err)
		}
		if end, _ := history.EndOf(ev); end.Status != "" {
			run.Status, run.Reason, run.Final = end.Status, end.Reason, end.Final
			run.Time = ev.GetEventTime().AsTime()
		}
		visit(ev)
	}
	return run, nil
}

// running returns the state of a run that has not ended.
func running(info *workflowpb.WorkflowExecutionInfo) notifier.Event {
	return notifier.Event{
		RunID:        info.GetExecution().GetRunId(),
		WorkflowType: info.GetType().GetName(),
		Started:      info.GetStartTime().AsTime(),
		Time:         time.Now().UTC(),
		Status:       notifier.StatusRunning,
	}
}
