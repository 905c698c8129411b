package screen

import (
	"cmp"
	"slices"
	"time"

	"github.com/compozy/temporal-redis/notifier"
)

// taskTable returns the workflows of the board with their tasks, in at most limit rows besides the titles.
func (s *Screen) taskTable(limit int, now time.Time) table {
	all := s.taskRows()
	shown := mostImportant(all, limit)
	t := table{rows: []row{titlesOf("TASK", taskColumns)}, hidden: len(all) - len(shown)}
	var above *notifier.Workflow // of the last row of a workflow
	for _, r := range shown {
		next := row{
			name:   s.nameOf(r),
			status: s.stateOf(r).Status,
			cells:  cellsOf(r, taskColumns, now),
			note:   s.noteWithPastOf(r, now),
		}
		switch {
		case r.task == nil:
			above = r.workflow
		case s.options.Many && r.workflow == above: // the name need not repeat the workflow's
			next.indent = "  "
			next.name = r.task.Name
		}
		t.rows = append(t.rows, next)
	}
	return t
}

// taskRows returns the rows that the filter lets through, each workflow before its tasks.
func (s *Screen) taskRows() (rows []taskRow) {
	for _, w := range s.board.workflows {
		rows = append(rows, taskRow{workflow: w})
		for _, task := range w.Tasks {
			rows = append(rows, taskRow{workflow: w, task: task})
		}
	}
	return slices.DeleteFunc(rows, func(r taskRow) bool { return !s.shows(s.stateOf(r).Status) })
}

// mostImportant returns at most limit rows, in their order. It chooses by rank, and then prefers new statuses to old ones.
func mostImportant(rows []taskRow, limit int) []taskRow {
	if len(rows) <= limit {
		return rows
	}
	byImportance := slices.SortedStableFunc(slices.Values(rows), func(a, b taskRow) int {
		return cmp.Or(cmp.Compare(a.rank(), b.rank()), b.state().Since.Compare(a.state().Since))
	})
	chosen := byImportance[:limit]
	return slices.DeleteFunc(slices.Clone(rows), func(r taskRow) bool { return !slices.Contains(chosen, r) })
}

// The ranks of rows, the most important first.
const (
	rankWorkflow = iota
	rankBusyTask // it runs, waits or has failed
	rankQuietTask
)

func (r taskRow) rank() int {
	switch {
	case r.task == nil:
		return rankWorkflow
	case r.task.Status == notifier.StatusSuccess || r.task.Status == notifier.StatusPending:
		return rankQuietTask
	}
	return rankBusyTask
}

func (r taskRow) state() notifier.State {
	if r.task == nil {
		return r.workflow.State
	}
	return r.task.State
}

// stateOf returns the state to show for a row.
func (s *Screen) stateOf(r taskRow) notifier.State {
	state := r.state()
	if state.Status == "" { // no event has come
		state.Status = "-"
	}
	if s.outage.Away {
		return state.DuringOutage()
	}
	return state
}

func (s *Screen) nameOf(r taskRow) string {
	switch {
	case r.task == nil:
		return r.workflow.ID
	case s.options.Many:
		return r.workflow.ID + "/" + r.task.Name
	}
	return r.task.Name
}

// noteOf returns the note about the present state of a row.
func (s *Screen) noteOf(r taskRow, now time.Time) string {
	switch {
	case r.task != nil:
		return s.stateOf(r).Note().Describe(now)
	case r.workflow.Status == "":
		return s.absent
	}
	return r.workflow.Note().Describe(now)
}

// noteWithPastOf is noteOf with the last earlier failure of a task, unless the task has failed again.
func (s *Screen) noteWithPastOf(r taskRow, now time.Time) string {
	note := s.noteOf(r, now)
	if r.task == nil || r.task.Status.Failure() {
		return note
	}
	earlier := r.task.EarlierFailures()
	if len(earlier) == 0 {
		return note
	}
	failure := earlier[len(earlier)-1].Describe()
	if note == "" {
		return failure
	}
	return note + "; " + failure
}

// errorsOf returns the whole errors of a workflow's tasks, and its own unless a task has the same.
func (s *Screen) errorsOf(w *notifier.Workflow) (errs []string) {
	toldByTask := false
	for _, task := range w.Tasks {
		name := s.nameOf(taskRow{workflow: w, task: task})
		for _, attempt := range task.EarlierFailures() {
			errs = append(errs, name+": "+attempt.Describe())
		}
		if task.Status.Failure() && task.Reason != "" {
			errs = append(errs, name+": "+task.Reason)
			toldByTask = toldByTask || task.Reason == w.Reason
		}
	}
	if w.Status.Failure() && w.Reason != "" && !toldByTask {
		errs = append(errs, "workflow "+w.ID+": "+w.Reason)
	}
	return errs
}
