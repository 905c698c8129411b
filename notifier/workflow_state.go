package notifier

import (
	"cmp"
	"time"
)

// State is the present state of a task, or of a workflow itself.
type State struct {
	// Status, Reason, Wait and Final are those of the event that is current; see Event.
	Status Status
	Reason string
	Wait   *Wait
	Final  bool
	// Since is when the status began.
	Since time.Time
	// Progress is the last progress of the present attempt, or nil.
	Progress *Progress

	event *Event // the current one; nil before the first
}

// The plugin's own reasons of WAITING and PAUSED.
const (
	reasonLock     = "lock"
	reasonRedis    = "redis"
	reasonOperator = "operator"
	reasonResult   = "result pending"
	reasonSlot     = "slot"
)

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

func (s State) waitsForRedis() bool { return s.Status == StatusPaused && s.Reason == reasonRedis }

func (s State) waitsForLock() bool { return s.Status == StatusWaiting && s.Reason == reasonLock }

// DuringOutage returns the state to show while Redis is away. A task that waited for a lock is paused then, but the
// event about that comes when Redis is back.
func (s State) DuringOutage() State {
	if s.waitsForLock() {
		s.Status = StatusPaused
		s.Reason = reasonRedis
		s.Wait = nil
	}
	return s
}

// Note says why a task waits, what failed, or how far it is. Its Text is "" if there is nothing to say.
func (s State) Note() Note {
	switch {
	case s.waitsForLock():
		return s.Wait.note()
	case s.Status.waits():
		return Note{Text: "waits for " + WaitCause(s.Reason)}
	case s.Reason == "" && s.Progress != nil:
		return Note{Text: s.Progress.Text}
	}
	return Note{Text: s.Reason}
}

// WaitCause returns what the Reason of a WAITING or PAUSED task stands for, such as "a lock" or "Redis".
func WaitCause(reason string) string {
	switch reason {
	case reasonLock:
		return "a lock"
	case reasonRedis:
		return "Redis"
	case reasonOperator:
		return "an operator"
	case reasonResult:
		return "its result"
	case reasonSlot:
		return "a free slot of the worker"
	}
	return cmp.Or(reason, "something")
}

// differsFrom reports whether a screen shows another status or note for the state than for an earlier one.
func (s State) differsFrom(before State) bool {
	return s.Status != before.Status || s.Note() != before.Note()
}

// apply takes an event unless it is late.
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
	// Temporal also says RUNNING of an attempt that waits for a lock, so the worker's own word counts more.
	sourceKnowsLess := ev.Origin != "" && s.event.Origin == "" && ev.Status == StatusRunning
	return !sourceKnowsLess
}

func (s *State) applyStatus(ev *Event) {
	if s.isLaterAttempt(ev) {
		s.Progress = nil
	}
	reason := ev.Reason
	if ev.Status == s.Status && ev.Status.Terminal() && ev.Final {
		reason = cmp.Or(reason, s.Reason) // it confirms the end of the last attempt
	}
	// Since stays when only the holder of the lock changes, or when Temporal begins another attempt for the same wait.
	if ev.Status != s.Status || reason != s.Reason || ev.Final != s.Final {
		s.Since = ev.Time
	}

	current := *ev
	s.event = &current
	s.Status = ev.Status
	s.Reason = reason
	s.Wait = ev.Wait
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

// applyProgress takes progress unless its attempt is over, as after an outage that has delayed it.
func (s *State) applyProgress(ev *Event) {
	if s.isLaterAttempt(ev) { // its RUNNING is missing
		s.applyStatus(runningOf(ev))
	}
	ofEarlierCall := ev.Call < s.event.Call
	ofEarlierAttempt := ev.Attempt > 0 && ev.Attempt < s.event.Attempt
	if !ofEarlierCall && !ofEarlierAttempt && !s.Status.Terminal() {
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
