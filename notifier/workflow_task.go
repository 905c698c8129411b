package notifier

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/reason"
)

// Task is an activity call of a run, or all calls to which interceptors.WithTask has given one name.
type Task struct {
	// Name is the task id. Without one, it is the activity's type, or else its id, or else "task N".
	Name         string
	ActivityType string
	// State is the state of the task's last activity call. If a call of the same round has failed for good, it is that of
	// the last such call; see Event.Round. Without a failure, the task is not done while a call of the round is open.
	State
	// Try is the number of the latest attempt of the last call. It is the number that the activity's code sees, so it
	// does not count requeues. It is 0 before the first attempt.
	Try int32

	steps []step // in the order in which they happened, not in which they arrived
	calls calls
	last  *State // the state of the last call, if State is that of another; otherwise nil
}

// Times returns how long the task has run, and how long it was WAITING or PAUSED. Pass [Run.Until]. If the task's
// worker may have stopped, the times count up to the last sign that the worker was alive.
func (t *Task) Times(until time.Time) (ran, waited time.Duration) {
	if t.isUnknown() {
		until = t.Since
	}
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
	attempt    int32 // Temporal's attempt number, which counts requeues
	try        int32 // the attempt number without requeues; 0 if the event does not have it
	status     Status
	reason     string
	time       time.Time
	final      bool
	fromSource bool
}

func (t *Task) applyEvent(ev *Event) {
	if t.last != nil {
		t.State, t.last = *t.last, nil
	}
	t.calls.apply(ev, t.State)
	t.applyToLastCall(ev)
	if shown := t.calls.shown(t.State); shown.Event().Call != t.Event().Call {
		t.State, t.last = shown, new(t.State)
	}
}

func (t *Task) applyToLastCall(ev *Event) {
	lastCall := t.Event().Call
	if ev.Call > lastCall {
		t.Try = 0
	}
	if ev.Call >= lastCall {
		t.ActivityType = cmp.Or(ev.ActivityType, t.ActivityType)
		t.Name = cmp.Or(ev.TaskID, t.ActivityType, ev.ActivityID, "task "+strconv.FormatInt(ev.Call, 10))
	}
	switch {
	case ev.reportsUnknown(): // add no step: the event only says that the task's state is unknown
	case ev.Kind != KindProgress:
		t.addStep(ev)
	case t.isLaterAttempt(ev): // progress of a new attempt whose RUNNING event is missing
		t.addStep(runningOf(ev))
	}
	t.apply(ev)
}

// abandon marks an unfinished task as CANCELED, because its workflow has ended. If the task's real result arrives
// later, it replaces this status.
func (t *Task) abandon() {
	for _, state := range []*State{&t.State, t.last} {
		if state != nil && !state.Status.Terminal() {
			state.Status, state.Reason, state.Wait = StatusCanceled, reason.WorkflowEnded, nil
		}
	}
}

// loseTrack marks a task as unknown if its attempt has not ended. It keeps the task's last event, which is needed to
// recognize events that arrive out of order.
func (t *Task) loseTrack(at time.Time) {
	if !t.Status.Terminal() {
		t.Status, t.Reason, t.Wait, t.Since = StatusRunning, reasonNoLog, nil, at
	}
}

// addStep records the status of ev as a step. A step from a worker replaces any step that the status source has
// reported for the same stage of the attempt.
func (t *Task) addStep(ev *Event) {
	s := stepOf(ev)
	if !s.fromSource {
		from, to := t.stageOf(s)
		kept := slices.DeleteFunc(t.steps[from:to], func(other step) bool { return other.fromSource })
		t.steps = slices.Delete(t.steps, from+len(kept), to)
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
		try:        ev.Try,
		status:     ev.Status,
		reason:     ev.Reason,
		time:       ev.Time,
		final:      ev.Final,
		fromSource: ev.Origin != "",
	}
	if !s.fromSource { // a status source may have only Temporal's attempt number, which also counts requeues
		s.try = cmp.Or(ev.Try, ev.Attempt)
	}
	return s
}

// insertStep puts a step where it belongs among the others, unless it repeats the one before it.
func (t *Task) insertStep(s step) {
	_, at := t.stageOf(s)
	if before := lastOf(t.steps[:at]); before != nil {
		if before.isRepeatedBy(s) {
			return
		}
		// Temporal knows only when the attempt began, so a step from the status source may be dated too early.
		if s.fromSource && s.time.Before(before.time) {
			s.time = before.time
		}
	}
	t.steps = slices.Insert(t.steps, at, s)
}

// stageOf returns the range of the steps that are at the same stage of the same attempt as s.
func (t *Task) stageOf(s step) (from, to int) {
	from, _ = slices.BinarySearchFunc(t.steps, s, step.compare)
	to = sort.Search(len(t.steps), func(i int) bool { return t.steps[i].compare(s) > 0 })
	return from, to
}

func (s step) compare(other step) int {
	return cmp.Or(cmp.Compare(s.call, other.call), cmp.Compare(s.score, other.score))
}

// isRepeatedBy reports whether the next step adds nothing.
func (s step) isRepeatedBy(next step) bool {
	if s.compare(next) != 0 {
		return false
	}
	sourceKnowsLess := next.fromSource && !s.fromSource && next.status == StatusRunning
	same := s.status == next.status && s.reason == next.reason
	return sourceKnowsLess || same
}

func (t *Task) searchedText() string {
	texts := []string{t.Name, t.ActivityType}
	if t.Wait != nil {
		texts = append(texts, t.Wait.Lock, t.Wait.Account)
	}
	for _, s := range t.steps {
		if s.status.Failure() {
			texts = append(texts, s.reason)
		}
	}
	return strings.Join(slices.Compact(texts), "\n")
}

// Attempt is an attempt of a task, as the activity's code counts them. If an attempt of Temporal only waited for a lock
// or for Redis, its time belongs to the Attempt that follows.
type Attempt struct {
	Try int32
	// Status is the attempt's result or, if it has not ended, its current status. Reason explains that status.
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
	// To is zero if the span has not ended.
	To time.Time
}

// Length returns the length of the span. If the span has not ended, until is used as its end.
func (s Span) Length(until time.Time) time.Duration {
	if !s.To.IsZero() {
		until = s.To
	}
	return max(until.Sub(s.From), 0)
}

// noResult is the Reason of an attempt that Temporal has given up without a result from its worker.
const noResult = "no result in time; its worker may have stopped"

// Attempts returns the attempts of all calls of the task, oldest first.
func (t *Task) Attempts() []Attempt {
	steps := slices.Clone(t.steps)
	fillTries(steps)
	orderTimes(steps)

	var attempts []Attempt
	for i, s := range steps {
		switch {
		case i == 0 || s.call != steps[i-1].call:
			attempts = append(attempts, Attempt{Try: s.try})
		case s.try != steps[i-1].try && steps[i-1].status.waits() && steps[i-1].reason != reason.ResultPending:
			// The server counted the previous attempt, but it only waited. Merge it with this one.
			attempts[len(attempts)-1].Try = s.try
		case s.try != steps[i-1].try:
			attempts[len(attempts)-1].giveUp()
			attempts = append(attempts, Attempt{Try: s.try})
		}
		var next *step
		if i+1 < len(steps) {
			next = &steps[i+1]
		}
		attempts[len(attempts)-1].add(s, next)
	}

	if last := lastOf(attempts); last != nil && !last.Status.Terminal() {
		last.Status = cmp.Or(t.last, &t.State).Status // CANCELED if the workflow has ended
	}
	return attempts
}

// ForgetAttempts frees the memory of the attempts so far. The task's State and Try stay.
//
// Programs do not need it: it is for the web handler's streams, which can stay open for weeks.
func (t *Task) ForgetAttempts() { t.steps = nil }

// Ran returns how long the code of an attempt that has ended ran, or 0 if that is unknown.
func (a Attempt) Ran() (ran time.Duration) {
	for _, span := range a.Spans {
		if span.Status == StatusRunning {
			ran += span.Length(time.Time{})
		}
	}
	return ran
}

// Describe returns the failure of an attempt in words: "attempt 1 failed after 30s: context_length_exceeded".
func (a Attempt) Describe() string {
	verb := "failed"
	if a.Status == StatusTimedOut {
		verb = "timed out"
	}
	ran := a.Ran()
	after := ""
	switch {
	case ran >= time.Second:
		after = " after " + wholeSeconds(ran)
	case ran >= time.Millisecond:
		after = fmt.Sprintf(" after %dms", ran.Milliseconds())
	}
	return fmt.Sprintf("attempt %d %s%s: %s", a.Try, verb, after, cmp.Or(a.Reason, "no reason given"))
}

// EarlierFailures returns the attempts that failed or timed out, without the one whose failure is the task's present [State].
func (t *Task) EarlierFailures() []Attempt {
	attempts := t.Attempts()
	last := lastOf(attempts)
	if last != nil && t.Status.Failure() && last.Reason == t.Reason {
		attempts = attempts[:len(attempts)-1]
	}
	return slices.DeleteFunc(attempts, func(a Attempt) bool { return !a.Status.Failure() })
}

// failuresInARow returns how many attempts of the task's last call have failed or timed out, and the last of them. Requeues
// are not failures.
func (t *Task) failuresInARow() (n int, last Attempt) {
	if t.Try == 0 || t.Done() {
		return 0, Attempt{}
	}
	call := Task{State: t.State}
	for _, s := range t.steps {
		if s.call == t.event.Call {
			call.steps = append(call.steps, s)
		}
	}
	attempts := call.Attempts()
	for _, attempt := range attempts {
		if attempt.Status.Failure() {
			n++
			last = attempt
		}
	}
	if n > 0 && attempts[0].Status.Failure() { // also count earlier attempts that are no longer in the log
		n += int(call.firstTry()) - 1
	}
	return n, last
}

// firstTry returns the attempt number (step.try) of the oldest step that has one, or 1 if no step has.
func (t *Task) firstTry() int32 {
	for _, s := range t.steps {
		if s.try > 0 {
			return s.try
		}
	}
	return 1
}

// fillTries sets the attempt number (step.try) of each step that lacks one. Steps that come from workflow code have
// none, and those from a status source have one only after a requeue.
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

// orderTimes adjusts the times of the steps so that they ascend. Clocks differ, and an attempt that Temporal has given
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
	if !s.final || !hasOwnFailure { // the task's final status has less detail than the attempt's own error
		a.Status = s.status
		a.Reason = s.reason
	}
	if s.endsCall(next) {
		return
	}

	span := Span{Status: s.status, From: s.time}
	if s.status.waits() {
		span.Reason = s.reason
	}
	if next != nil {
		span.To = next.time
	}
	last := lastOf(a.Spans)
	if last != nil && last.Status == span.Status && last.Reason == span.Reason {
		last.To = span.To
		return
	}
	a.Spans = append(a.Spans, span)
}

// endsCall reports whether no attempt follows a step, so that no span begins with it. next may be nil.
func (s step) endsCall(next *step) bool {
	if s.status.Failure() {
		return s.final || (next != nil && next.final)
	}
	return s.status.Terminal()
}

// giveUp marks an attempt as ended because a later attempt has started. If the attempt has not failed, Temporal must
// have missed its result.
func (a *Attempt) giveUp() {
	if !a.Status.Failure() && a.Status != StatusCanceled {
		a.Status = StatusTimedOut
		a.Reason = noResult
	}
}

// lastOf returns the last element of a slice, or nil.
func lastOf[T any](s []T) *T {
	if len(s) == 0 {
		return nil
	}
	return &s[len(s)-1]
}
