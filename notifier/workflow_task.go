package notifier

import (
	"cmp"
	"slices"
	"strconv"
	"time"
)

// Task is an activity call of a run, or all calls to which interceptors.WithTask has given one name.
type Task struct {
	// Name is the task id, or else what is known of the activity.
	Name         string
	ActivityType string
	// State is that of the last call.
	State
	// Try is the last attempt of the last call, as the activity's code counts. It is 0 before the first.
	Try int32

	steps []step // in the order in which they happened, which is not that of their arrival
}

// Times returns how long the task has run, and how long it was WAITING or PAUSED. Pass Run.Until.
func (t *Task) Times(until time.Time) (ran, waited time.Duration) {
	for _, attempt := range t.Attempts() {
		for _, span := range attempt.Spans {
			switch span.Status {
			case StatusRunning:
				ran += span.Length(until)
			case StatusWaiting, StatusPaused:
				waited += span.Length(until)
			}
		}
	}
	return ran, waited
}

// step is a status that a task had.
type step struct {
	call       int64
	score      int64 // see scoreOf
	attempt    int32 // as Temporal counts
	try        int32 // as the activity's code counts; 0 if the event does not tell it
	status     Status
	reason     string
	time       time.Time
	final      bool
	fromSource bool
}

func (t *Task) applyEvent(ev *Event) {
	lastCall := t.Event().Call
	if ev.Call > lastCall {
		t.Try = 0
	}
	if ev.Call >= lastCall {
		t.ActivityType = cmp.Or(ev.ActivityType, t.ActivityType)
		t.Name = cmp.Or(ev.TaskID, t.ActivityType, ev.ActivityID, "task "+strconv.FormatInt(ev.Call, 10))
	}
	switch {
	case ev.Kind != KindProgress:
		t.addStep(ev)
	case t.isLaterAttempt(ev): // its RUNNING is missing
		t.addStep(runningOf(ev))
	}
	t.apply(ev)
}

// abandon ends a task whose workflow has ended, if nobody has published its end. An end that comes later replaces this one.
func (t *Task) abandon() {
	if !t.Status.Terminal() {
		t.Status = StatusCanceled
		t.Reason = "the workflow has ended"
		t.Wait = nil
	}
}

// addStep records a status. What a worker has published replaces what the status source has said of the same moment.
func (t *Task) addStep(ev *Event) {
	s := stepOf(ev)
	if !s.fromSource {
		t.steps = slices.DeleteFunc(t.steps, func(other step) bool { return other.fromSource && other.compare(s) == 0 })
	}
	if ev.Call >= t.Event().Call {
		t.Try = max(t.Try, s.try)
	}
	t.insertStep(s)
}

func stepOf(ev *Event) step {
	s := step{
		call:       ev.Call,
		score:      scoreOf(ev),
		attempt:    ev.Attempt,
		status:     ev.Status,
		reason:     ev.Reason,
		time:       ev.Time,
		final:      ev.Final,
		fromSource: ev.Origin != "",
	}
	if !s.fromSource { // Temporal also counts attempts that only waited
		s.try = cmp.Or(ev.Try, ev.Attempt)
	}
	return s
}

// insertStep puts a step where it belongs among the others, unless it repeats the one before it.
func (t *Task) insertStep(s step) {
	at := len(t.steps)
	for at > 0 && t.steps[at-1].compare(s) > 0 {
		at--
	}
	if before := lastOf(t.steps[:at]); before != nil {
		if before.isRepeatedBy(s) {
			return
		}
		if s.fromSource && s.time.Before(before.time) { // Temporal only knows when the attempt began
			s.time = before.time
		}
	}
	t.steps = slices.Insert(t.steps, at, s)
}

func (s step) compare(other step) int {
	return cmp.Or(cmp.Compare(s.call, other.call), cmp.Compare(s.score, other.score))
}

// isRepeatedBy reports whether the next step tells nothing new.
func (s step) isRepeatedBy(next step) bool {
	if s.compare(next) != 0 {
		return false
	}
	sourceKnowsLess := next.fromSource && !s.fromSource && next.status == StatusRunning
	same := s.status == next.status && s.reason == next.reason
	return sourceKnowsLess || same
}
