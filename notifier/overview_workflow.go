package notifier

import (
	"time"
)

// This file has what an Overview keeps of one workflow: enough for a Summary, and little more.

// listedWorkflow is a workflow of an Overview. Overview.mu guards it.
type listedWorkflow struct {
	Workflow
	at      position  // in its log, without the body
	numbers numbers   // finds repeated entries
	summary *Summary  // nil after a change, until Summaries needs it
	asked   time.Time // when the status source was queried last
	askedAt int64     // the id in at, at that time
}

// workflowOf returns the workflow that a log describes.
func (o *Overview) workflowOf(v *view) *listedWorkflow {
	t := newTracker(v)
	events := t.snapshot(v.epoch) // what is older than the entries
	events = append(events, o.hub.readEntries(v, t, nil)...)
	t.markEarlierRuns(events)

	w := &listedWorkflow{at: position{epoch: v.epoch, id: v.seq}, numbers: t.numbers}
	w.numbers.add(v.states)
	for _, ev := range events {
		w.Apply(ev)
	}
	w.forgetPast()
	return w
}

// takeEntry applies the next entry of the log, which has the given id. It returns what take returns.
func (w *listedWorkflow) takeEntry(e *entry, id int64) []Event {
	w.at.id = id
	isNew := w.numbers.addNext(e)
	if !isNew {
		return nil
	}
	e.Epoch = w.at.epoch
	e.ID = id
	return w.take(e.Event)
}

// take applies an event and returns it with Event.Previous. It returns none if the event repeats the state of its task.
func (w *listedWorkflow) take(ev Event) []Event {
	if ev.Kind == KindStatus {
		before := w.stateOf(&ev).Event()
		if sameState(&before, &ev) {
			return nil
		}
		if ev.Previous == "" && ev.Supersedes(before) {
			ev.Previous = before.Status
		}
	}

	task, _ := w.Apply(ev)
	if task != nil && (task.Final || len(task.steps) > 2*keptSteps) {
		w.forgetPast()
	}
	w.summary = nil
	return []Event{ev}
}
