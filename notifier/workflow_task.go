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

// step is a status that a task had.
type step struct {
	call, score  int64
	attempt, try int32 // try is 0 if the event does not tell it
	status       Status
	reason       string
	time         time.Time
	final        bool
	fromSource   bool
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
	case t.isLaterAttempt(ev):
		t.addStep(runningOf(ev))
	}
	t.apply(ev)
}

// abandon ends a task whose workflow has ended, if nobody has published its end. An end that comes later replaces this one.
func (t *Task) abandon() {
	if !t.Status.Terminal() {
		t.Status, t.Reason, t.Wait = StatusCanceled, "the workflow has ended", nil
	}
}

// addStep puts a status where it belongs among the others.
func (t *Task) addStep(ev *Event) {
	s := step{
		call: ev.Call, score: scoreOf(ev), attempt: ev.Attempt, status: ev.Status, reason: ev.Reason, time: ev.Time,
		final: ev.Final, fromSource: ev.Origin != "",
	}
	if !s.fromSource { // Temporal also counts attempts that only waited
		s.try = cmp.Or(ev.Try, ev.Attempt)
		t.steps = slices.DeleteFunc(t.steps, func(other step) bool { return other.fromSource && other.compare(s) == 0 })
	}
	if ev.Call >= t.Event().Call {
		t.Try = max(t.Try, s.try)
	}
	at := len(t.steps)
	for at > 0 && t.steps[at-1].compare(s) > 0 {
		at--
	}
	if at > 0 {
		before := t.steps[at-1]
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
	return sourceKnowsLess || s.status == next.status && s.reason == next.reason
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
