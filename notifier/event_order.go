package notifier

import (
	"strconv"
	"strings"

	"github.com/compozy/temporal-redis/internal/reason"
)

// This file defines what an event is about, and which of two events is the newer state.

// TaskKey identifies the subject of the event: one activity call of a run, or the run itself. It
// uses Call before ActivityID, because workflow code does not know Temporal's activity id and
// must produce the same key as the worker.
func (e Event) TaskKey() string {
	switch {
	case e.Call > 0:
		return e.RunID + "/#" + strconv.FormatInt(e.Call, 10)
	case e.ActivityID != "":
		return e.RunID + "/" + e.ActivityID
	}
	return e.RunID + "/" + e.TaskID
}

// RowKey identifies the row in which a table of tasks, such as Workflow.Tasks, shows the event.
// Activity calls that the user has given the same name (see interceptors.WithTask) are one task and
// share a row; others have the row of their TaskKey.
func (e Event) RowKey() string {
	if e.TaskID != "" && e.TaskID != e.ActivityType {
		return e.RunID + "/" + e.TaskID
	}
	return e.TaskKey()
}

// ReplacesRow reports whether e, which arrived after prev, is the current state of the row that shows
// prev: that of the last activity call which shares the row. So a task that has a final status resumes
// when its next call begins.
func (e Event) ReplacesRow(prev Event) bool {
	switch {
	case e.RowKey() != prev.RowKey():
		return false
	case e.Call != prev.Call:
		return e.Call > prev.Call
	}
	return scoreOf(&e) >= scoreOf(&prev)
}

// OfWorkflow reports whether the event is about the workflow itself rather than
// one of its tasks.
func (e Event) OfWorkflow() bool {
	return e.TaskID == "" && e.ActivityID == "" && e.Call == 0
}

// EndsWorkflow reports whether the event is the final status of its run. The subscription continues
// after it, since another run may use the same id (retry, continue-as-new, reset). Close the
// subscription if you do not need more.
func (e Event) EndsWorkflow() bool {
	return e.Kind == KindStatus && e.OfWorkflow() && e.Final && e.Status.Terminal()
}

// Supersedes reports whether e, which arrived after prev, is a newer state of the same task. It is
// false for another task and for an event that arrives late: PENDING after RUNNING, the end of an
// attempt that Temporal has given up, or any event after the final one. Use it to keep the
// current state by TaskKey.
func (e Event) Supersedes(prev Event) bool {
	return e.TaskKey() == prev.TaskKey() && scoreOf(&e) >= scoreOf(&prev)
}

// waitsForTurn reports whether the task waits for a lock, a permit or a slot. Workers requeue such a task, so its wait
// can span many of Temporal's attempts.
func (e Event) waitsForTurn() bool {
	return e.Status == StatusWaiting && (e.Reason == reasonLock || e.Reason == reasonSlot)
}

// reportsUnknown reports whether a status source has lost track of the worker of an attempt.
func (e Event) reportsUnknown() bool {
	return e.Origin != "" && e.Status == StatusRunning && strings.HasPrefix(e.Reason, reason.Unknown)
}

// reportsFailingCode reports whether a status source has found that the workflow's code keeps failing.
func (e Event) reportsFailingCode() bool {
	return e.Origin != "" && e.Status == StatusRunning && strings.HasPrefix(e.Reason, reason.WorkflowTaskFailed)
}

// The score of a state orders the states of a task: a final state is above all attempts, a later
// attempt above an earlier one, and within an attempt the rank of the status decides. The snapshot
// in Redis uses it as the score of a sorted set. These are float64, which are exact up to 2^53;
// the largest score is below 2^41.
const (
	scoreRanks = 4       // ranks are 0 to 3
	scoreFinal = 1 << 40 // more than 2^31 attempts times 4 ranks
)

func scoreOf(e *Event) int64 {
	s := int64(e.Attempt)*scoreRanks + int64(e.Status.Rank())
	if e.Final {
		s += scoreFinal
	}
	return s
}
