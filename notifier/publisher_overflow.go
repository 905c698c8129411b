package notifier

import (
	"maps"
	"slices"
)

// makeRoom drops events until at most seven eighths of the capacity are used: dropping many at once makes
// the cost per event small. It begins with the events for masters that are away, so that these cost the
// workflows on other masters nothing. The caller holds mu.
func (q *queue) makeRoom() {
	all := slices.Collect(maps.Values(q.backlogs))
	stuck := slices.DeleteFunc(slices.Clone(all), func(b *backlog) bool { return b.line.outage == nil })
	for _, backlogs := range [][]*backlog{stuck, all} {
		if q.excess() > 0 {
			q.dropAllButStatuses(backlogs)
		}
		if q.excess() > 0 {
			q.dropOldest(backlogs)
		}
	}
	q.forgetEmptyBacklogs()
	q.wakeFlush()
}

// excess is the number of events that makeRoom still has to drop.
func (q *queue) excess() int { return q.depth - q.capacity*7/8 }

// dropAllButStatuses keeps only the newest status of each task.
func (q *queue) dropAllButStatuses(backlogs []*backlog) {
	for _, b := range backlogs {
		newest := make(map[string]*entry) // by task key
		for _, e := range b.waiting {
			known := newest[e.TaskKey()]
			if e.Kind == KindStatus && (known == nil || e.Supersedes(known.Event)) {
				newest[e.TaskKey()] = e
			}
		}
		q.drop(b, func(e *entry) bool { return newest[e.TaskKey()] != e })
	}
}

// dropOldest drops the excess, the oldest events first.
func (q *queue) dropOldest(backlogs []*backlog) {
	var numbers []int64
	for _, b := range backlogs {
		for _, e := range b.waiting {
			numbers = append(numbers, e.Number)
		}
	}
	if len(numbers) == 0 {
		return
	}
	slices.Sort(numbers)
	last := numbers[min(q.excess(), len(numbers))-1]
	for _, b := range backlogs {
		q.drop(b, func(e *entry) bool { return e.Number <= last })
	}
}

// drop drops the marked ones of the events that wait in a backlog.
func (q *queue) drop(b *backlog, marked func(*entry) bool) {
	before := len(b.waiting)
	b.waiting = slices.DeleteFunc(b.waiting, marked)
	dropped := before - len(b.waiting)
	q.addToDepth(-dropped)
	q.tel.Metrics.PublishDrops.Add(float64(dropped))
	// Gaps take memory too, so there are no more of them than the capacity.
	if dropped > 0 && (b.dropped > 0 || q.untold < q.capacity) {
		q.addToGap(b, dropped)
	}
}

// addToGap makes the next gap of a backlog tell of more events.
func (q *queue) addToGap(b *backlog, events int) {
	if b.dropped == 0 {
		q.untold++
	}
	b.dropped += events
}

// forgetEmptyBacklogs removes the backlogs that have lost all events and got no gap.
func (q *queue) forgetEmptyBacklogs() {
	maps.DeleteFunc(q.backlogs, func(_ string, b *backlog) bool { return b.empty() })
	for _, l := range q.lines {
		l.backlogs = slices.DeleteFunc(l.backlogs, (*backlog).empty)
	}
}
