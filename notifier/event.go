package notifier

import (
	"encoding/json"
	"time"
)

// To add a field:
//
//  1. Declare it in Event, with omitempty. Set it in package interceptors: its reporter.go builds the events of
//     attempts, and names the other places. It then reaches subscribers, the JSON of watch and serve, and State.Event.
//  2. A text or a time needs a line in checkFields (event_validate.go). A pointer or a slice needs a copy in normalize
//     (event_json.go).
//  3. If it can change while the status stays, compare it in sameState below and in addsNothing (interceptors/reporter.go).
//     Both drop events that seem to be repeats.
//  4. Add it to the table of fields in docs/events.md.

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
	// TaskQueue is the task queue of the attempt if that queue has a limit, and otherwise "".
	TaskQueue string `json:"task_queue,omitempty"`
	// Attempt is the attempt of the activity, counted from 1. It is 0 for the workflow itself and
	// for events that workflow code publishes about a task.
	Attempt int32 `json:"attempt,omitempty"`
	// Try is the attempt as activity.GetInfo reports it to the activity's code: without the attempts that were
	// requeued. 0 means that it is the same as Attempt.
	Try int32 `json:"try,omitempty"`
	// Status is required for KindStatus.
	Status Status `json:"status,omitempty"`
	// Previous is the task's status before this event, "" when unknown.
	Previous Status `json:"previous_status,omitempty"`
	// Reason is one line of text for people: why a task waits, or what failed. A text that was too long ends
	// with "… [cut]"; Temporal's history has all of it.
	Reason string `json:"reason,omitempty"`
	// Wait names the lock that the task waits for and its holder, in WAITING events whose Reason is "lock". Such an event
	// comes again when the holder changes. Subscribers share it and must not change it.
	Wait *Wait `json:"wait,omitempty"`
	// NextAttempt is when Temporal retries a task that has failed. Only a StatusSource knows it.
	NextAttempt time.Time `json:"next_attempt,omitzero"`
	// Final means that Status is the final status of the task or workflow, not only of one
	// attempt.
	Final bool `json:"final,omitempty"`
	// Snapshot means that the event is the current state of a task, which is delivered instead of
	// the events that led to it.
	Snapshot bool `json:"snapshot,omitempty"`
	// EarlierRun means that a newer run of the workflow id has begun. So the newest run is that of the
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

// sameState reports whether two statuses of one task are equivalent. Subscribers get only the first of them.
func sameState(a, b *Event) bool {
	return a.Attempt == b.Attempt &&
		a.Status == b.Status &&
		a.Final == b.Final &&
		a.Reason == b.Reason &&
		a.ActivityID == b.ActivityID &&
		a.NextAttempt.Equal(b.NextAttempt) &&
		a.Wait.equal(b.Wait)
}
