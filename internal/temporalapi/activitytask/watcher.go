package activitytask

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	activitypb "go.temporal.io/api/activity/v1"
	enumspb "go.temporal.io/api/enums/v1"
	"go.temporal.io/api/serviceerror"
	workflowpb "go.temporal.io/api/workflow/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
)

// Watcher finds out whether the server still wants an attempt. It sends no heartbeats for that, because they would keep
// a hanging attempt alive, and Temporal Cloud bills them. A Watcher is safe for concurrent use.
type Watcher struct {
	server           *server
	runID            string // the run id of a standalone activity
	attempt          int32
	heartbeatTimeout time.Duration
	lastHeartbeat    atomic.Pointer[time.Time]
}

// NewWatcher returns the watcher of the attempt that has this info from the SDK.
func NewWatcher(service workflowservice.WorkflowServiceClient, info activity.Info) *Watcher {
	w := &Watcher{server: newServer(service, info), runID: info.ActivityRunID, attempt: info.Attempt, heartbeatTimeout: info.HeartbeatTimeout}
	w.NoteHeartbeat()
	return w
}

// NoteHeartbeat records that the attempt has sent a heartbeat, which restarts its heartbeat timeout.
func (w *Watcher) NoteHeartbeat() {
	now := time.Now()
	w.lastHeartbeat.Store(&now)
}

// IsWanted is like IsStarted, but assumes that the attempt is wanted if the worker may not query the server.
func (w *Watcher) IsWanted(ctx context.Context) (bool, error) {
	isStarted, err := w.IsStarted(ctx)
	if isRejection(err) {
		return true, nil
	}
	return isStarted, err
}

// IsStarted reports whether the server still has the attempt, and has no request to cancel or pause it.
func (w *Watcher) IsStarted(ctx context.Context) (bool, error) {
	var state enumspb.PendingActivityState
	err := w.server.retry(ctx, func() (err error) {
		state, err = w.state(ctx)
		return err
	})
	return state == enumspb.PENDING_ACTIVITY_STATE_STARTED, err
}

// IsWorkflowPaused reports whether an operator has paused the attempt's workflow. It makes one request, and is false
// if that fails.
func (w *Watcher) IsWorkflowPaused(ctx context.Context) bool {
	response, _ := w.server.service.DescribeWorkflowExecution(ctx, &workflowservice.DescribeWorkflowExecutionRequest{
		Namespace: w.server.namespace, Execution: w.server.execution,
	})
	return response.GetWorkflowExecutionInfo().GetStatus() == enumspb.WORKFLOW_EXECUTION_STATUS_PAUSED
}

// ErrGivenUp is the cause with which to cancel an attempt that the server has given up on. It has the type of the
// SDK's cause after a rejected heartbeat.
var ErrGivenUp = serviceerror.NewNotFound("Temporal has given up on this attempt: it timed out, or its workflow has closed")

// AfterClose calls f on its own goroutine when the attempt's workflow has closed or, for a standalone activity, when
// the server has ended the attempt. Call stop once.
func (w *Watcher) AfterClose(runs *Runs, f func()) (stop func()) {
	if w.isStandalone() {
		return poll(everyRound, w.hasEnded, f)
	}
	return runs.watch(w.server, hasClosed, f)
}

// AfterCancelRequest calls f on its own goroutine when the attempt's workflow has canceled the activity. Call stop once.
func (w *Watcher) AfterCancelRequest(runs *Runs, f func()) (stop func()) {
	return runs.watch(w.server, func(run runState) bool {
		return slices.ContainsFunc(run.canceled, func(a Canceled) bool { return a.ID == w.server.activityID })
	}, f)
}

// AfterHeartbeatTimeout calls f on its own goroutine when the server has ended the attempt for lack of heartbeats.
// That timeout starts now. It makes requests only while a heartbeat is overdue.
func (w *Watcher) AfterHeartbeatTimeout(f func()) (stop func()) {
	if w.heartbeatTimeout == 0 {
		return func() {}
	}
	w.NoteHeartbeat()
	hasTimedOut := func(ctx context.Context) bool { return w.silence() > w.heartbeatTimeout && w.hasEnded(ctx) }
	return poll(w.nextQueryIn, hasTimedOut, f)
}

func (w *Watcher) nextQueryIn() time.Duration {
	const serverDelay = 2 * time.Second // the server's timers can fire this late
	left := w.heartbeatTimeout - w.silence()
	if left < 0 { // the last query found the attempt alive: the SDK has sent a heartbeat late, or another process sends them
		left = w.heartbeatTimeout
	}
	return min(left+serverDelay, Round)
}

func (w *Watcher) silence() time.Duration { return time.Since(*w.lastHeartbeat.Load()) }

// hasEnded reports whether the server is known to have given up on the attempt.
func (w *Watcher) hasEnded(ctx context.Context) bool {
	state, err := w.state(ctx)
	return err == nil && state == ended
}

func (w *Watcher) isStandalone() bool { return w.server.execution.GetWorkflowId() == "" }

// ended is the state of an attempt that the server no longer has.
const ended = enumspb.PENDING_ACTIVITY_STATE_UNSPECIFIED

// state returns the state of the attempt at the server. It makes one request.
func (w *Watcher) state(ctx context.Context) (state enumspb.PendingActivityState, err error) {
	var attempt int32
	if w.isStandalone() {
		var info *activitypb.ActivityExecutionInfo
		info, err = w.server.describeStandalone(ctx, w.runID)
		state, attempt = info.GetRunState(), info.GetAttempt()
	} else {
		var info *workflowpb.PendingActivityInfo
		info, err = w.server.describe(ctx)
		state, attempt = info.GetState(), info.GetAttempt()
	}
	switch {
	case isGone(err):
		return ended, nil
	case attempt != w.attempt, state == enumspb.PENDING_ACTIVITY_STATE_SCHEDULED:
		return ended, err
	}
	return state, err
}
