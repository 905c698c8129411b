package notifier

import (
	"cmp"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/reason"
)

// State is the present state of a task, or of a workflow itself.
type State struct {
	// Status, Reason, Wait and Final come from the current status event; see Event.
	Status Status
	Reason string
	Wait   *Wait
	Final  bool
	// Since is when the status began.
	Since time.Time
	// Progress is the last progress of the present attempt, or nil.
	Progress *Progress

	event     *Event // the event of the current status; nil before the first event
	published *Event // the last value of event that did not come from a status source; may be nil
	attempt   int32  // the highest Event.Attempt of the call; its final event has none
}

// Event returns the event that is current, with all its fields, or the zero Event if there was none.
func (s State) Event() Event {
	if s.event == nil {
		return Event{}
	}
	return *s.event
}

// Done reports whether no further attempt follows.
func (s State) Done() bool { return s.Final || s.Status == StatusSuccess }

// Blocked reports whether the task waits for a lock or for Redis.
func (s State) Blocked() bool {
	return s.waitsForLock() || s.waitsForRedis()
}

func (s State) waitsForRedis() bool { return s.Status == StatusPaused && s.Reason == reason.Redis }

func (s State) waitsForLock() bool { return s.Status == StatusWaiting && s.Reason == reason.Lock }

func (s State) waitsForAccount() bool {
	return s.Status == StatusWaiting && s.Reason == reason.Provider && s.Wait != nil
}

// DuringOutage returns the state to show while Redis is unavailable. A task that waited for a lock is paused then, but the
// event about that comes when Redis is back.
//
// Programs do not need it: it is for the web UI and the CLI.
func (s State) DuringOutage() State {
	if s.waitsForLock() {
		s.Status = StatusPaused
		s.Reason = reason.Redis
		s.Wait = nil
	}
	return s
}

// Note explains why a task waits, what failed, or how far it is. Its Text is "" if there is nothing to report.
func (s State) Note() Note {
	switch {
	case s.waitsForLock(), s.waitsForAccount():
		return s.Wait.note()
	case s.Status.waits():
		return Note{Text: "waiting for " + WaitCause(s.Reason)}
	case s.isUnknown():
		return Note{Text: s.Reason, Since: s.Since}
	case s.Reason == "" && s.Progress != nil:
		return Note{Text: s.Progress.Text}
	}
	return Note{Text: s.Reason}
}

// isUnknown reports whether it is uncertain that a RUNNING attempt still runs, because its worker may have stopped or
// its events were deleted.
func (s State) isUnknown() bool {
	return s.Status == StatusRunning && s.event != nil && (s.event.reportsUnknown() && s.Reason != "" || s.Reason == reasonNoLog)
}

// hasFailingCode reports whether the workflow's code panics, is not deterministic, or is registered with no worker.
func (s State) hasFailingCode() bool { return s.Event().reportsFailingCode() }

// WaitCause returns what the Reason of a WAITING or PAUSED task stands for, such as "a lock" or "Redis".
//
// Programs do not need it: it is for the web UI and the CLI.
func WaitCause(waitReason string) string {
	switch waitReason {
	case reason.Lock:
		return "a lock"
	case reason.Redis:
		return "Redis"
	case reason.Operator:
		return "an operator"
	case reason.Provider:
		return "a model provider"
	case reason.ResultPending:
		return "its result"
	case reason.Slot:
		return "a free slot of the worker"
	}
	return cmp.Or(waitReason, "something")
}

// differsFrom reports whether s has a different status or note than before, so that a user would see a change.
func (s State) differsFrom(before State) bool {
	return s.Status != before.Status || s.Note() != before.Note()
}

// apply updates the state with an event, unless the event is older than the state.
func (s *State) apply(ev *Event) {
	switch {
	case ev.Kind == KindProgress:
		s.applyProgress(ev)
	case s.isReplacedBy(ev):
		s.applyStatus(ev)
	}
}

// isReplacedBy reports whether a status event is newer than the state.
func (s *State) isReplacedBy(ev *Event) bool {
	switch {
	case s.event == nil:
		return true
	case ev.Call != s.event.Call:
		return ev.Call > s.event.Call
	case scoreOf(ev) != scoreOf(s.event):
		return scoreOf(ev) > scoreOf(s.event)
	}
	// Failing workflow code can publish RUNNING at each retry, so only the status source can tell that it has
	// recovered.
	if s.hasFailingCode() {
		return ev.Origin != ""
	}
	// Temporal also reports RUNNING for an attempt that waits for a lock, so the worker's event takes precedence.
	sourceKnowsLess := ev.Origin != "" && s.event.Origin == "" && ev.Status == StatusRunning && ev.Reason == ""
	return !sourceKnowsLess || s.isUnknown()
}

func (s *State) applyStatus(ev *Event) {
	if s.isLaterAttempt(ev) {
		s.Progress, s.attempt = nil, ev.Attempt
	}
	newReason := ev.Reason
	if ev.Status == s.Status && ev.Status.Terminal() && ev.Final {
		newReason = cmp.Or(newReason, s.Reason) // the final event may omit the reason of the last attempt
	}
	if before := s.Event(); ev.Status == StatusCanceled && before.Status == StatusCanceled && ev.Call == before.Call {
		// Keep the first reason. The worker, the workflow and Temporal each describe the same cancellation differently.
		newReason = s.Reason
	}
	// s.Since keeps its value when only the holder of the lock changes, and when the task is requeued.
	keepsWaiting := ev.waitsForTurn() && s.Event().waitsForTurn() && ev.Call == s.event.Call
	if !keepsWaiting && (ev.Status != s.Status || newReason != s.Reason || ev.Final != s.Final) {
		s.Since = ev.Time
	}

	current := *ev
	if keepsWaiting && ev.Wait == nil && ev.Reason == s.Reason { // a requeue does not name the lock
		current.Wait = s.Wait
	}
	if ev.Origin != "" && ev.Status == StatusPending && s.published != nil { // a status source does not name the task queue
		current.TaskQueue = s.published.TaskQueue
	}
	s.event = &current
	if ev.Origin == "" {
		s.published = &current
	}
	s.Status = ev.Status
	s.Reason = newReason
	s.Wait = current.Wait
	s.Final = ev.Final
}

// isLaterAttempt reports whether an event is of a later call or attempt than the state.
func (s *State) isLaterAttempt(ev *Event) bool {
	switch {
	case s.event == nil:
		return true
	case ev.Call != s.event.Call:
		return ev.Call > s.event.Call
	}
	return !s.Final && ev.Attempt > s.event.Attempt
}

// applyProgress stores the data of a progress event. An outage can delay the event until its attempt is over. It then
// counts only after a success, which would otherwise stand beside an earlier value, such as "0 of 1".
func (s *State) applyProgress(ev *Event) {
	provesAlive := s.isUnknown() && ev.Call == s.event.Call && ev.Attempt == s.event.Attempt && ev.Time.After(s.Since)
	if s.isLaterAttempt(ev) || provesAlive { // progress shows that the attempt runs, although the state does not say RUNNING
		s.applyStatus(runningOf(ev))
	}
	ofEarlierCall := ev.Call < s.event.Call
	ofEarlierAttempt := ev.Attempt > 0 && ev.Attempt < s.attempt
	ofSuccessfulCall := s.Status == StatusSuccess && ev.Call > 0
	if !ofEarlierCall && !ofEarlierAttempt && (!s.Status.Terminal() || ofSuccessfulCall) {
		s.Progress = progressOf(ev.Data)
	}
}

// runningOf returns the status that a progress event implies.
func runningOf(progress *Event) *Event {
	ev := *progress
	ev.Kind = KindStatus
	ev.Status = StatusRunning
	ev.Reason = ""
	ev.Final = false
	ev.Data = nil
	return &ev
}
