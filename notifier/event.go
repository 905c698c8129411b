package notifier

import (
	"encoding/json"
	"strconv"
	"time"
)

// Kind says what an event is about.
type Kind string

const (
	// KindStatus is a transition of a task or of the workflow itself.
	KindStatus Kind = "status"
	// KindProgress carries data about a running task.
	KindProgress Kind = "progress"
	// KindGap says that events are missing here. Event.Reason is one of the Gap constants. A gap
	// that the subscriber detects has no ID, and a snapshot follows it. A gap that a publisher
	// reports is an entry of the log.
	KindGap Kind = "gap"
)

// Reasons of gaps.
const (
	// GapTrimmed means that the log does not hold the next events any more. A snapshot follows.
	GapTrimmed = "log trimmed"
	// GapRestarted means that the log was replaced by a new one, or lost its last events:
	// Redis was flushed, the log expired, or a fail-over lost it. A snapshot follows.
	GapRestarted = "log restarted"
	// GapDropped means that a publisher dropped events, because its buffer was full or because
	// Redis refused them for good. Data holds their number as {"dropped":n}. A full buffer drops
	// the last status of each task last.
	GapDropped = "publisher dropped events"
)

// Event is one entry of a workflow's event log. Its JSON form is stable: later versions may add
// fields, but do not change the name or the meaning of one.
//
// Publishers set the fields that they know. Epoch, ID, Snapshot, EarlierRun and Origin are set by
// the Subscriber and ignored by Publish. The Subscriber also sets Previous if it is empty.
type Event struct {
	// Epoch identifies the log. A log that was lost is replaced by one with a new epoch, whose
	// IDs cannot be compared with those of the old one.
	Epoch string `json:"epoch,omitempty"`
	// ID is the position in the log of the workflow id. Within an epoch a subscriber gets
	// increasing IDs, except after GapRestarted, with holes where it leaves out repeated events.
	// ID is 0 for events that are not in the log: gaps that the subscriber detects, states that
	// are older than the log, and events of a StatusSource.
	ID int64 `json:"id,omitempty"`
	// Kind defaults to KindStatus.
	Kind Kind `json:"kind"`
	// WorkflowID is the id under which events are published and subscribed.
	WorkflowID string `json:"workflow_id"`
	// RunID is Temporal's run id.
	RunID string `json:"run_id,omitempty"`
	// WorkflowType and Started are the type and the start of the run, in events of the workflow
	// itself; "" and zero if unknown.
	WorkflowType string    `json:"workflow_type,omitempty"`
	Started      time.Time `json:"started,omitzero"`
	// ParentID is the id under which the parent's events are published, in events of a child workflow itself.
	ParentID string `json:"parent_id,omitempty"`
	// TaskID is the name of the task (see interceptors.WithTask), "" for the workflow itself.
	TaskID string `json:"task_id,omitempty"`
	// Call is the number of the activity call within its run, counted from 1. It is 0 if the
	// activity was scheduled without the plugin.
	Call int64 `json:"call,omitempty"`
	// ActivityID is Temporal's activity id, "" if unknown.
	ActivityID string `json:"activity_id,omitempty"`
	// ActivityType is Temporal's activity type, "" if unknown.
	ActivityType string `json:"activity_type,omitempty"`
	// Attempt is the attempt of the activity, counted from 1. It is 0 for the workflow itself and
	// for events that workflow code publishes about a task.
	Attempt int32 `json:"attempt,omitempty"`
	// Try is the attempt as activity.GetInfo tells the activity's code: without attempts that found
	// Redis away or the lock taken. 0 means that it is the same as Attempt.
	Try int32 `json:"try,omitempty"`
	// Status is required for KindStatus.
	Status Status `json:"status,omitempty"`
	// Previous is the task's status before this event, "" when unknown.
	Previous Status `json:"previous_status,omitempty"`
	// Reason is one line of text for people: why a task waits, or what failed. A text that was too long ends
	// with "… [cut]"; Temporal's history has all of it.
	Reason string `json:"reason,omitempty"`
	// Wait says which lock the task waits for and who has it, in WAITING events whose Reason is "lock". Such an event
	// comes again when the holder changes. Subscribers share it and must not change it.
	Wait *Wait `json:"wait,omitempty"`
	// Final says that Status is the final status of the task or workflow, not only of one
	// attempt.
	Final bool `json:"final,omitempty"`
	// Snapshot says that the event is the current state of a task, which is delivered instead of
	// the events that led to it.
	Snapshot bool `json:"snapshot,omitempty"`
	// EarlierRun says that a newer run of the workflow id has begun. So the newest run is that of the
	// last event with a RunID and without EarlierRun. It follows the order of the log, not the clocks
	// of the publishers.
	EarlierRun bool `json:"earlier_run,omitempty"`
	// Origin is "" for events of publishers, and OriginSource for those of a StatusSource.
	Origin string `json:"origin,omitempty"`
	// Time is when the event happened, in UTC. Defaults to the time of Publish.
	Time time.Time `json:"time"`
	// Traceparent is the W3C trace context of the operation that the event is about.
	Traceparent string `json:"traceparent,omitempty"`
	// Data is any JSON that the publisher adds, at most PublisherOptions.MaxDataBytes. Subscribers
	// share it and must not change it.
	Data json.RawMessage `json:"data,omitempty"`
}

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

// RowKey identifies the row in which a table of tasks shows the event. Activity calls that the author
// has given the same name (see interceptors.WithTask) are one task and share a row; others have the row
// of their TaskKey.
func (e Event) RowKey() string {
	if e.TaskID != "" && e.TaskID != e.ActivityType {
		return e.RunID + "/" + e.TaskID
	}
	return e.TaskKey()
}

// ReplacesRow reports whether e, which arrived after prev, is the current state of the row that shows
// prev: that of the last activity call which shares the row. So a task that has a final status goes on
// when its next call begins.
func (e Event) ReplacesRow(prev Event) bool {
	return e.RowKey() == prev.RowKey() && (e.Call > prev.Call || e.Call == prev.Call && scoreOf(&e) >= scoreOf(&prev))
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
