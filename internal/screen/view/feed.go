package view

import (
	"cmp"
	"maps"
	"slices"

	"github.com/compozy/temporal-redis/internal/bridge/reason"
	"github.com/compozy/temporal-redis/notifier"
)

// Feed prepares the events of one workflow id for a reader that has no notifier.Workflow, and takes the last event of each
// task for its state. It gives each open task a final status before the final event of the workflow. It also leaves out
// late events and those of earlier runs, and repeats the state of a task if an event of another call would hide it.
//
// The zero value is ready for use. It is not safe for concurrent use.
type Feed struct {
	// KeepsAll makes the feed only add the final statuses of tasks at the end of the workflow, for a reader that wants every event.
	KeepsAll bool

	runID    string           // the newest run
	end      *notifier.Event  // its final event, or nil
	subjects map[string]*told // by Event.TaskKey: the run and its calls, and the open calls of earlier runs
	added    int              // counts the subjects, to order them

	names  map[string]*name  // the task names of the newest run
	joined notifier.Workflow // those of its tasks that have several calls
}

// name is what the reader was told under one task name.
type name struct {
	round    int64          // the highest Event.Round
	first    *told          // its first call
	task     *notifier.Task // in Feed.joined; nil before the second call, which saves most of a feed's memory
	lastTold *told          // the call of the reader's last event, unless that was a repetition
}

// told is what the reader was told about a run or an activity call.
type told struct {
	state     notifier.Event // the current status
	isOpen    bool           // the last event that the reader got is not final
	isAssumed bool           // the reader may have an older state; see AssumeOpen
	order     int
	name      *name // nil until an event of it is added
}

// Resume records the events that the reader has got from an earlier stream.
func (f *Feed) Resume(past []notifier.Event) {
	// A log marks events by what it knows now. If all are marked, the newer run began after the reader had left.
	missedNewerRun := !slices.ContainsFunc(past, func(ev notifier.Event) bool { return ev.RunID != "" && !ev.EarlierRun })
	for _, ev := range past {
		ev.EarlierRun = ev.EarlierRun && !missedNewerRun
		f.Add(ev)
	}
}

// AssumeOpen follows Resume. It records that the reader may also show the other tasks of these events, in any earlier state.
func (f *Feed) AssumeOpen(events []notifier.Event) {
	f.prepare()
	for _, ev := range events {
		if ev.Kind != notifier.KindStatus || ev.OfWorkflow() {
			continue
		}
		if subject, isKnown := f.subjectOf(ev); !isKnown || subject.isAssumed && !precedes(ev, subject.state) {
			ev.EarlierRun = false // the run may still be the newest for this feed
			subject.state, subject.isOpen, subject.isAssumed = ev, true, true
		}
	}
}

func (f *Feed) prepare() {
	if f.subjects == nil {
		f.subjects = make(map[string]*told)
		f.names = make(map[string]*name)
	}
}

// Add takes the next event, and returns the events for the reader. Those that it adds have no ID.
func (f *Feed) Add(ev notifier.Event) []notifier.Event {
	f.prepare()
	isOfStatus := ev.Kind == notifier.KindStatus || ev.Kind == notifier.KindProgress && ev.Call > 0
	switch {
	case ev.EarlierRun:
		return f.addOfEarlierRun(ev)
	case !isOfStatus:
		return []notifier.Event{ev}
	case ev.RunID != "" && ev.RunID != f.runID:
		f.beginRun(ev.RunID)
	}

	subject, isLate := f.record(ev)
	if isLate && !f.KeepsAll {
		return nil
	}
	subject.isOpen, subject.name.lastTold = !ev.Final, subject

	events := []notifier.Event{ev}
	hasOutlivedRun := f.end != nil && !ev.OfWorkflow() && !ev.Final && ev.RunID != ""
	switch {
	case ev.EndsWorkflow():
		f.end = &ev
		return append(f.closeAll(), ev)
	case hasOutlivedRun && f.KeepsAll:
		events = append(events, f.close(subject))
	case hasOutlivedRun:
		events[0] = f.close(subject)
	}
	return append(events, f.repeat(subject.name)...)
}

// addOfEarlierRun passes on the result of a task that the reader shows as open.
func (f *Feed) addOfEarlierRun(ev notifier.Event) []notifier.Event {
	subject := f.subjects[ev.TaskKey()]
	endsOpenTask := subject != nil && subject.isOpen && ev.Final && !ev.OfWorkflow()
	if endsOpenTask {
		delete(f.subjects, ev.TaskKey())
	}
	if f.KeepsAll || endsOpenTask && !f.isReplaced(&ev) {
		return []notifier.Event{ev}
	}
	return nil
}

// beginRun forgets the earlier runs, except for the open tasks that the reader still shows.
func (f *Feed) beginRun(runID string) {
	if f.runID != "" || f.end != nil {
		maps.DeleteFunc(f.subjects, func(_ string, subject *told) bool {
			return !subject.isOpen || subject.state.OfWorkflow() || f.isReplaced(&subject.state)
		})
		f.joined = notifier.Workflow{}
		clear(f.names)
	}
	f.runID, f.end = runID, nil
}

// record updates the state of an event's subject, unless the event is late.
func (f *Feed) record(ev notifier.Event) (subject *told, isLate bool) {
	if ev.Kind == notifier.KindProgress {
		ev.Status = notifier.StatusRunning
	}
	ev.Data = nil
	subject, isKnown := f.subjectOf(ev)
	if f.names[ev.TaskID] == nil {
		f.names[ev.TaskID] = new(name)
	}
	n := f.names[ev.TaskID]
	subject.name, n.round = n, max(n.round, ev.Round)
	if ev.Call > 0 && ev.TaskID != "" {
		n.first = cmp.Or(n.first, subject)
		if n.task == nil && subject != n.first {
			first := n.first.state
			first.TaskID = ev.TaskID // a program's own event of that call may lack it
			n.task = f.join(first)
		}
		if n.task != nil {
			f.join(ev)
		}
	}
	if isKnown && !subject.isAssumed && precedes(ev, subject.state) {
		return subject, true
	}
	subject.state, subject.isAssumed = ev, false
	return subject, false
}

// join applies an event to the task that has all calls of its name.
func (f *Feed) join(ev notifier.Event) *notifier.Task {
	if ev.TaskID == ev.ActivityType { // a Workflow would keep such calls apart
		ev.ActivityType = ""
	}
	task, _ := f.joined.Apply(ev)
	task.ForgetAttempts()
	return task
}

// subjectOf returns the subject of an event, and adds it if it is new.
func (f *Feed) subjectOf(ev notifier.Event) (subject *told, isKnown bool) {
	subject, isKnown = f.subjects[ev.TaskKey()]
	if !isKnown {
		f.added++
		subject = &told{order: f.added}
		f.subjects[ev.TaskKey()] = subject
	}
	return subject, isKnown
}

// precedes reports whether an event is older than a state. The tasks of a program's own events have no call number, and
// may start again after their end.
func precedes(ev, state notifier.Event) bool {
	if ev.Call > 0 || ev.OfWorkflow() && ev.RunID != "" {
		return !ev.Supersedes(state)
	}
	return ev.Status == notifier.StatusPending && ev.Attempt == 0 && state.Status != notifier.StatusPending && !state.Final
}

// repeat returns the state of a task if an event of another of its calls has replaced it for the reader.
func (f *Feed) repeat(n *name) []notifier.Event {
	last := n.lastTold
	if n.task == nil || last == nil || f.KeepsAll && f.end == nil {
		return nil
	}
	state := n.task.Event()
	if f.end != nil && !state.Final {
		state = f.endOf(state)
	}
	hidesProgress := state.Status == notifier.StatusPending && !last.state.Status.Terminal() // as in a fan-out behind a limit
	if state.Call == last.state.Call || state.Status == last.state.Status || hidesProgress {
		return nil
	}
	n.lastTold = nil
	state.ID, state.Snapshot = 0, true
	state.ActivityType = cmp.Or(state.ActivityType, state.TaskID) // see join
	return []notifier.Event{state}
}

// closeAll returns a final status for each task that the reader shows as open, in the order in which they appeared.
func (f *Feed) closeAll() (ends []notifier.Event) {
	for _, subject := range slices.SortedFunc(maps.Values(f.subjects), func(a, b *told) int { return cmp.Compare(a.order, b.order) }) {
		if !subject.isOpen || subject.state.OfWorkflow() || f.isReplaced(&subject.state) {
			continue
		}
		if subject.isAssumed && !f.isEarlier(&subject.state) {
			f.record(subject.state) // so that it does not hide another call of its task
		}
		ends = append(ends, f.close(subject))
	}
	for _, task := range f.joined.Tasks {
		ends = append(ends, f.repeat(f.names[task.Name])...)
	}
	return ends
}

// close gives a task whose workflow has ended its final status, and returns it.
func (f *Feed) close(subject *told) notifier.Event {
	subject.state, subject.isOpen = f.endOf(subject.state), false
	if subject.name != nil {
		subject.name.lastTold = subject
	}
	return subject.state
}

// endOf returns the final status that follows the last one of a task, if its workflow has ended.
func (f *Feed) endOf(last notifier.Event) notifier.Event {
	end := notifier.Event{
		Kind: notifier.KindStatus, WorkflowID: last.WorkflowID, RunID: last.RunID, TaskID: last.TaskID, Call: last.Call,
		ActivityID: last.ActivityID, ActivityType: last.ActivityType, Status: last.Status, Reason: last.Reason, Previous: last.Status,
		Final: true, EarlierRun: f.isEarlier(&last), Time: f.end.Time,
	}
	if n := f.names[last.TaskID]; n != nil {
		end.Round = n.round
	}
	switch {
	case last.Status.Terminal():
	case end.EarlierRun: // the task may well have succeeded, and an outage may have delayed its result
		end.Status, end.Reason = Unknown, ""
	default:
		end.Status, end.Reason = notifier.StatusCanceled, reason.WorkflowEnded
	}
	return end
}

func (f *Feed) isEarlier(state *notifier.Event) bool {
	return state.RunID != "" && state.RunID != f.runID
}

// isReplaced reports whether a task is of an earlier run, and the reader now shows one of the newest run under its name.
func (f *Feed) isReplaced(state *notifier.Event) bool {
	return f.names[state.TaskID] != nil && f.isEarlier(state)
}
