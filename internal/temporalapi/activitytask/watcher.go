package activitytask

import (
	"context"
	"sync/atomic"
	"time"

	enumspb "go.temporal.io/api/enums/v1"
	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"

	"github.com/compozy/temporal-redis/internal/temporalapi/history"
)

// Watcher finds out whether the server still wants an attempt. It only reads: a heartbeat would keep an attempt
// alive whose code hangs, and Temporal Cloud bills it. A Watcher is safe for concurrent use.
type Watcher struct {
	server           *server
	runID            string // of the workflow, or of a standalone activity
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

// NoteHeartbeat reports that the heartbeat timeout starts again.
func (w *Watcher) NoteHeartbeat() {
	now := time.Now()
	w.lastHeartbeat.Store(&now)
}

// IsWanted reports whether the server still has the attempt, and has no request to cancel or pause it.
func (w *Watcher) IsWanted(ctx context.Context) (bool, error) {
	state, err := w.state(ctx)
	if isRejection(err) {
		return true, nil // the worker is not allowed to query it
	}
	return state == enumspb.PENDING_ACTIVITY_STATE_STARTED, err
}

// watchEvery is the longest time between two queries of AwaitEnd.
const watchEvery = 25 * time.Second

// errGivenUp has the type of the cause with which the SDK cancels an attempt whose heartbeat the server rejects.
var errGivenUp = serviceerror.NewNotFound("Temporal has given up on this attempt: it timed out, or its workflow has closed")

// AwaitEnd blocks until the server has given up on the attempt, and returns the cause with which to cancel it.
// It returns nil if ctx is done first.
func (w *Watcher) AwaitEnd(ctx context.Context) error {
	for sleep(ctx, w.nextQueryIn()) {
		if w.hasEnded(ctx) {
			return errGivenUp
		}
	}
	return nil
}

func (w *Watcher) nextQueryIn() time.Duration {
	if w.heartbeatTimeout == 0 {
		return watchEvery
	}
	const serverDelay = 2 * time.Second // its timers are late
	left := w.heartbeatTimeout - w.silence()
	if left < 0 { // the last query found the attempt alive: the SDK has sent a heartbeat late, or another process sends them
		left = w.heartbeatTimeout
	}
	return min(left+serverDelay, watchEvery)
}

func (w *Watcher) silence() time.Duration { return time.Since(*w.lastHeartbeat.Load()) }

// hasEnded reports whether the server is known to have given up on the attempt. Until a heartbeat is overdue, only
// the end of the workflow can cause that, and the query for it is much cheaper.
func (w *Watcher) hasEnded(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	isOverdue := w.heartbeatTimeout > 0 && w.silence() > w.heartbeatTimeout
	if isOverdue || w.isStandalone() {
		state, err := w.state(ctx)
		return err == nil && state == ended
	}
	run := history.Run{Namespace: w.server.namespace, WorkflowID: w.server.execution.GetWorkflowId(), RunID: w.server.execution.GetRunId()}
	closed, err := history.CloseEvent(ctx, w.server.service, run, false)
	return closed != nil || isGone(err)
}

func (w *Watcher) isStandalone() bool { return w.server.execution.GetWorkflowId() == "" }

// ended is the state of an attempt that the server no longer has.
const ended = enumspb.PENDING_ACTIVITY_STATE_UNSPECIFIED

// state returns the state of the attempt at the server.
func (w *Watcher) state(ctx context.Context) (state enumspb.PendingActivityState, err error) {
	var attempt int32
	err = retry(ctx, func() error {
		if w.isStandalone() {
			info, err := w.server.describeStandalone(ctx, w.runID)
			state, attempt = info.GetRunState(), info.GetAttempt()
			return err
		}
		info, err := w.server.describe(ctx)
		state, attempt = info.GetState(), info.GetAttempt()
		return err
	})
	switch {
	case isGone(err):
		return ended, nil
	case attempt != w.attempt, state == enumspb.PENDING_ACTIVITY_STATE_SCHEDULED:
		return ended, err
	}
	return state, err
}
