package screen

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/compozy/temporal-redis/notifier"
)

// table is what a terminal shows, before it is fitted to its width.
type table struct {
	rows   []row // the first has the titles
	hidden int   // rows that do not fit
}

// row is a line of a table.
type row struct {
	indent string
	name   string
	status notifier.Status
	cells  []string // of its columns
	note   string
}

func titlesOf[R any](name string, columns []column[R]) row {
	titles := row{name: name, status: "STATUS"}
	for _, c := range columns {
		titles.cells = append(titles.cells, fmt.Sprintf("%*s", c.width, c.title))
	}
	return titles
}

func cellsOf[R any](r R, columns []column[R], now time.Time) (cells []string) {
	for _, c := range columns {
		cells = append(cells, c.cell(r, now))
	}
	return cells
}

// taskTable returns the workflows of the board with their tasks, in at most limit rows besides the titles.
func (s *Screen) taskTable(limit int, now time.Time) table {
	var all []taskRow
	for _, w := range s.board.workflows {
		all = append(all, taskRow{workflow: w})
		for _, task := range w.Tasks {
			all = append(all, taskRow{w, task})
		}
	}
	all = slices.DeleteFunc(all, func(r taskRow) bool { return !s.shows(s.stateOf(r).Status) })
	shown := mostImportant(all, limit)
	t := table{rows: []row{titlesOf("TASK", taskColumns)}, hidden: len(all) - len(shown)}
	var above *notifier.Workflow // whose row is the last one above
	for _, r := range shown {
		next := row{name: s.nameOf(r), status: s.stateOf(r).Status, cells: cellsOf(r, taskColumns, now), note: s.noteOf(r, now, true)}
		if r.task == nil {
			above = r.workflow
		} else if s.options.Many && r.workflow == above {
			next.indent, next.name = "  ", r.task.Name
		}
		t.rows = append(t.rows, next)
	}
	return t
}

// mostImportant returns at most limit rows, in their order. It prefers workflows to tasks that run, wait or have failed,
// those to the rest, and then new statuses to old ones.
func mostImportant(rows []taskRow, limit int) []taskRow {
	if len(rows) <= limit {
		return rows
	}
	rank := func(r taskRow) int {
		switch {
		case r.task == nil:
			return 0
		case r.task.Status == notifier.StatusSuccess || r.task.Status == notifier.StatusPending:
			return 2
		}
		return 1
	}
	first := slices.SortedStableFunc(slices.Values(rows), func(a, b taskRow) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), b.state().Since.Compare(a.state().Since))
	})[:limit]
	return slices.DeleteFunc(slices.Clone(rows), func(r taskRow) bool { return !slices.Contains(first, r) })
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

// noteOf returns the note of a row and, if asked for, the last of its earlier failures.
func (s *Screen) noteOf(r taskRow, now time.Time, withEarlier bool) string {
	if r.task == nil && r.workflow.Status == "" {
		return s.absent
	}
	if r.task == nil {
		return r.workflow.Note().Describe(now)
	}
	note := s.stateOf(r).Note().Describe(now)
	if !withEarlier || r.task.Status.Failure() {
		return note
	}
	earlier := r.task.EarlierFailures()
	if len(earlier) == 0 {
		return note
	}
	return strings.TrimPrefix(note+"; "+earlier[len(earlier)-1].Describe(), "; ")
}

// workflowTable returns one row for each workflow, trouble first, in at most limit rows besides the titles.
func (s *Screen) workflowTable(limit int, now time.Time) table {
	all := slices.DeleteFunc(slices.Clone(s.all), func(w *notifier.Summary) bool { return !s.shows(w.Shown()) && !s.shows(w.Status) })
	notifier.SortSummaries(all, now)
	failed, running := 0, 0
	for _, w := range all {
		if w.Failed() {
			failed++
		} else if !w.Ended() {
			running++
		}
	}
	// The failures of a day leave half of the rows to what happens now.
	failedShown := min(failed, max(limit-running, (limit+1)/2))
	s.shown = slices.Concat(all[:failedShown], all[failed:])
	s.shown = s.shown[:min(len(s.shown), limit)]
	t := table{rows: []row{titlesOf("WORKFLOW", workflowColumns)}, hidden: len(all) - len(s.shown)}
	for _, w := range s.shown {
		t.rows = append(t.rows, row{name: w.ID, status: w.Shown(), cells: cellsOf(w, workflowColumns, now), note: w.Note().Describe(now)})
	}
	return t
}

// headline counts workflows: "20 running, 5 wait for a lock, 2 failed".
func headline(workflows []*notifier.Summary) string {
	const running, locked, paused, unserved, failed, canceled, succeeded = 0, 1, 2, 3, 4, 5, 6
	words := [...]string{"running", "wait for a lock", "paused", "without a worker", "failed", "canceled", "succeeded"}
	var counts [len(words)]int
	for _, w := range workflows {
		switch {
		case w.Failed():
			counts[failed]++
		case w.Ended() && w.Status == notifier.StatusCanceled:
			counts[canceled]++
		case w.Ended():
			counts[succeeded]++
		case w.QueueWithoutWorker != "":
			counts[unserved]++
		case w.Shown() == notifier.StatusPaused:
			counts[paused]++
		case w.TaskState.Blocked():
			counts[locked]++
		default:
			counts[running]++
		}
	}
	if counts[locked] == 1 {
		words[locked] = "waits for a lock"
	}
	var parts []string
	for i, n := range counts {
		if n > 0 || i == running {
			parts = append(parts, fmt.Sprintf("%d %s", n, words[i]))
		}
	}
	return strings.Join(parts, ", ")
}

// wholeErrors returns the errors of what the last table showed, which has room only for their beginnings.
func (s *Screen) wholeErrors() (errs []string) {
	for _, w := range s.shown {
		if w.Failed() && w.Reason != "" {
			errs = append(errs, w.ID+": "+w.Note().Text)
		}
	}
	for _, w := range s.board.workflows {
		toldByTask := false
		for _, task := range w.Tasks {
			name := s.nameOf(taskRow{w, task})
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
	}
	return errs
}
