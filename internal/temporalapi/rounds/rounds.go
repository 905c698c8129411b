// Package rounds groups the activity calls of a task into rounds, for Round and RoundEnd of notifier.Event. A call
// joins the task's last round if a call of that round is open, and otherwise begins a new one.
//
// Workflow code calls the package, so the rules for replay of package workflowrun apply here too.
package rounds

// Table has the open rounds of one run. The zero value is ready for use. Each call costs constant amortized time.
type Table struct {
	byTask map[string]*round
}

type round struct {
	table       *Table
	task        string
	first, last int64
	members     []*Member // includes all open calls
}

// Member is a call in its round. A nil Member is in no round, and its methods return zero values.
type Member struct {
	round    *round
	hasEnded func() bool // nil after Leave
}

// Join adds the call with the given number. hasEnded tells of an end for which Leave has not been called yet.
func (t *Table) Join(task string, call int64, hasEnded func() bool) *Member {
	r := t.byTask[task]
	if r == nil || r.isOver() {
		if t.byTask == nil {
			t.byTask = make(map[string]*round)
		}
		r = &round{table: t, task: task, first: call}
		t.byTask[task] = r
	}
	m := &Member{round: r, hasEnded: hasEnded}
	r.last, r.members = max(r.last, call), append(r.members, m)
	return m
}

func (r *round) isOver() bool {
	for len(r.members) > 0 && (r.members[0].hasEnded == nil || r.members[0].hasEnded()) {
		r.members = r.members[1:]
	}
	return len(r.members) == 0
}

// Task returns the name under which the call has joined.
func (m *Member) Task() string {
	if m == nil {
		return ""
	}
	return m.round.task
}

// Round returns the number of the round's first call.
func (m *Member) Round() int64 {
	if m == nil {
		return 0
	}
	return m.round.first
}

// Leave records the end of the call. It returns the number of the round's last call, or 0 if another call is still open.
func (m *Member) Leave() (roundEnd int64) {
	if m == nil {
		return 0
	}
	m.hasEnded = nil
	r := m.round
	if !r.isOver() {
		return 0
	}
	if r.table.byTask[r.task] == r {
		delete(r.table.byTask, r.task)
	}
	return r.last
}
