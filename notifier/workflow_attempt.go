package notifier

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// Attempt is an attempt of a task, as the activity's code counts: times in which it only waited for a lock or for Redis
// belong to the attempt that follows.
type Attempt struct {
	Try int32
	// Status is how it ended, or its present status. Reason belongs to it.
	Status Status
	Reason string
	Spans  []Span
}

// Span is a time in which an attempt had one status. A span with a terminal status is the pause before the next attempt.
type Span struct {
	Status Status
	// Reason is what a WAITING or PAUSED attempt waits for; see WaitCause.
	Reason string
	From   time.Time
	// To is zero while it goes on.
	To time.Time
}

// Length returns the length of the span. One that goes on counts up to until.
func (s Span) Length(until time.Time) time.Duration {
	if !s.To.IsZero() {
		until = s.To
	}
	return max(until.Sub(s.From), 0)
}

// noResult is the Reason of an attempt that Temporal has given up without a word from its worker.
const noResult = "no result in time; its worker may have stopped"

// Attempts returns the attempts of all calls of the task, the first one first.
func (t *Task) Attempts() []Attempt {
	steps := slices.Clone(t.steps)
	fillTries(steps)
	orderTimes(steps)
	var attempts []Attempt
	for i, s := range steps {
		sameCall := i > 0 && s.call == steps[i-1].call
		if !sameCall || s.try != steps[i-1].try {
			if sameCall {
				attempts[len(attempts)-1].giveUp()
			}
			attempts = append(attempts, Attempt{Try: s.try})
		}
		var next *step
		if i+1 < len(steps) {
			next = &steps[i+1]
		}
		attempts[len(attempts)-1].add(s, next)
	}
	if last := len(attempts) - 1; last >= 0 && !attempts[last].Status.Terminal() {
		attempts[last].Status = t.Status // CANCELED if the workflow has ended
	}
	return attempts
}

// fillTries gives each step a try. Those of workflow code and of a status source have none.
func fillTries(steps []step) {
	var before step
	for i := range steps {
		s := &steps[i]
		if s.call != before.call {
			before = step{}
		}
		if s.try == 0 {
			s.try = max(before.try, 1)
			beforeRan := before.status == StatusRunning || before.status.Terminal()
			if beforeRan && s.attempt > before.attempt && !s.final {
				s.try++
			}
		}
		before = *s
	}
}

// orderTimes moves a step that is after the next one back to that: clocks differ, and an attempt that Temporal has given
// up may end after the next one began.
func orderTimes(steps []step) {
	for i := len(steps) - 2; i >= 0; i-- {
		if steps[i].time.After(steps[i+1].time) {
			steps[i].time = steps[i+1].time
		}
	}
}

// add adds a step to the attempt. next is the step after it, or nil.
func (a *Attempt) add(s step, next *step) {
	hasOwnFailure := a.Status.Failure() && a.Reason != ""
	if !s.final || !hasOwnFailure {
		a.Status, a.Reason = s.status, s.reason
	}
	span := Span{Status: s.status, From: s.time}
	if next != nil {
		span.To = next.time
	}
	switch s.status {
	case StatusWaiting, StatusPaused:
		span.Reason = s.reason
	case StatusSuccess, StatusCanceled:
		return
	case StatusFailed, StatusTimedOut:
		if s.final || next != nil && next.final { // no attempt follows
			return
		}
	}
	if last := len(a.Spans) - 1; last >= 0 && a.Spans[last].Status == span.Status && a.Spans[last].Reason == span.Reason {
		a.Spans[last].To = span.To
		return
	}
	a.Spans = append(a.Spans, span)
}

// giveUp ends an attempt that another one has followed. Unless it has failed, Temporal did not get its result in time.
func (a *Attempt) giveUp() {
	if !a.Status.Failure() && a.Status != StatusCanceled {
		a.Status, a.Reason = StatusTimedOut, noResult
	}
}

// Ran returns how long the code of an attempt that has ended ran, or 0 if that is unknown.
func (a Attempt) Ran() (ran time.Duration) {
	for _, span := range a.Spans {
		if span.Status == StatusRunning {
			ran += span.Length(time.Time{})
		}
	}
	return ran
}

// Describe returns the failure of an attempt in words: "attempt 1 failed after 30 s: context_length_exceeded".
func (a Attempt) Describe() string {
	verb := "failed"
	if a.Status == StatusTimedOut {
		verb = "timed out"
	}
	after := ""
	switch ran := a.Ran(); {
	case ran >= time.Second:
		after = " after " + wholeSeconds(ran)
	case ran >= time.Millisecond:
		after = fmt.Sprintf(" after %d ms", ran.Milliseconds())
	}
	return fmt.Sprintf("attempt %d %s%s: %s", a.Try, verb, after, cmp.Or(a.Reason, "no reason given"))
}

// EarlierFailures returns the attempts that failed or timed out, but for one whose failure is the task's present State.
func (t *Task) EarlierFailures() []Attempt {
	attempts := t.Attempts()
	if last := len(attempts) - 1; last >= 0 && t.Status.Failure() && attempts[last].Reason == t.Reason {
		attempts = attempts[:last]
	}
	return slices.DeleteFunc(attempts, func(a Attempt) bool { return !a.Status.Failure() })
}
