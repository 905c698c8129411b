package screen

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/reason"
	"github.com/compozy/temporal-redis/internal/screen/view"
	"github.com/compozy/temporal-redis/notifier"
)

// taskTable returns the workflows of the board with their tasks, in at most limit rows besides the titles.
func (s *Screen) taskTable(limit int, now time.Time) table {
	all := s.taskRows()
	shown := mostImportant(all, limit)
	t := table{rows: []row{titlesOf("TASK", taskColumns)}, hidden: len(all) - len(shown)}
	var above *notifier.Workflow // the workflow whose own row was added last
	for _, r := range shown {
		r.behindLimit = view.IsBehindLimit(s.stateOf(r))
		next := row{name: r.name(), cells: cellsOf(r, taskColumns, now)}
		switch {
		case r.group != nil:
			next.status, next.note, next.waitsFor = r.group.Status, r.group.Note, r.group.WaitsFor
		case r.task != nil:
			state := s.stateOf(r)
			next.status, next.note, next.waitsFor = view.TaskStatus(state), s.taskNote(r, now), view.WaitsFor(state)
		default:
			next.status, next.note = s.shownOf(r.workflow, now)
			if details := s.inspections[r.workflow.ID].DetailsOf(r.workflow); details != "" {
				next.note = strings.TrimPrefix(next.note+"; "+details, "; ")
			}
			above = r.workflow
		}
		switch {
		case r.isWorkflow() || !s.options.Many:
		case r.workflow == above: // the workflow's row is above, so indent the task instead of repeating the id
			next.indent = "  "
		default:
			next.name = s.nameOf(r)
		}
		t.rows = append(t.rows, next)
	}
	return t
}

// shownOf returns the status and the note of a workflow's own row. The status is the one that `watch --all` shows.
func (s *Screen) shownOf(w *notifier.Workflow, now time.Time) (notifier.Status, string) {
	if w.Status == "" {
		return "-", s.absent
	}
	summary := s.conditions().Workflow(w.Summary())
	status := view.WorkflowStatus(summary)
	if status == view.Failing || status.Failure() || view.IsBehindLimit(summary.TaskState) {
		return status, summary.Note().Describe(now)
	}
	return status, summary.Run.Note().Describe(now)
}

// batchLines returns the counts, the progress bar and the rate of each batch on the board.
func (s *Screen) batchLines(width int, now time.Time) (lines []string) {
	const barWidth = 30
	for _, w := range s.board.workflows {
		batch := view.BatchOf(w, s.conditions())
		if batch == nil {
			continue
		}
		headline := batch.Headline()
		if s.options.Many {
			headline = w.ID + ": " + headline
		}
		finished, total := batch.Finished()
		filled := barWidth * finished / total
		progress := fmt.Sprintf("[%s%s] %d/%d", strings.Repeat("#", filled), strings.Repeat("-", barWidth-filled), finished, total)
		if rate := batch.Rate(now); rate != "" {
			progress += ", " + rate + " so far"
		}
		lines = slices.Concat(lines, wrapHeadline(printable(headline), width), wrap(progress, width, 1))
	}
	return lines
}

// taskRows returns the rows that the filter lets through, each workflow before its tasks.
func (s *Screen) taskRows() (rows []taskRow) {
	for _, w := range s.board.workflows {
		summary := sync.OnceValue(w.Summary)
		for _, r := range s.rowsOf(w) {
			if s.showsRow(r, summary) {
				rows = append(rows, r)
			}
		}
	}
	return rows
}

// rowsOf returns the row of a workflow, and the rows of its tasks or their groups.
func (s *Screen) rowsOf(w *notifier.Workflow) []taskRow {
	rows := []taskRow{{workflow: w}}
	batch := view.BatchOf(w, s.conditions())
	if batch == nil {
		return appendTasks(rows, w, w.Tasks)
	}
	for _, group := range batch.Groups {
		if group.Folded() {
			rows = append(rows, taskRow{workflow: w, group: group})
		} else {
			rows = appendTasks(rows, w, group.Tasks)
		}
	}
	return rows
}

func appendTasks(rows []taskRow, w *notifier.Workflow, tasks []*notifier.Task) []taskRow {
	for _, task := range tasks {
		rows = append(rows, taskRow{workflow: w, task: task})
	}
	return rows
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
	rankGroup
	rankBusyTask // it runs, waits or has failed
	rankQuietTask
)

func (r taskRow) rank() int {
	switch {
	case r.isWorkflow():
		return rankWorkflow
	case r.group != nil:
		return rankGroup
	case r.task.Status == notifier.StatusSuccess || r.task.Status == notifier.StatusPending:
		return rankQuietTask
	}
	return rankBusyTask
}

func (r taskRow) isWorkflow() bool { return r.task == nil && r.group == nil }

// state returns the state of the row; for a group, the state of its first task.
func (r taskRow) state() notifier.State {
	switch {
	case r.group != nil:
		return r.group.Tasks[0].State
	case r.task != nil:
		return r.task.State
	}
	return r.workflow.State
}

func (r taskRow) name() string {
	switch {
	case r.group != nil:
		return view.Count(len(r.group.Tasks), "task")
	case r.task != nil:
		return r.task.Name
	}
	return r.workflow.ID
}

// stateOf returns the state to show for a row.
func (s *Screen) stateOf(r taskRow) notifier.State {
	state := r.state()
	if state.Status == "" { // no event has come
		state.Status = "-"
	}
	return s.conditions().Task(state)
}

// nameOf returns the name of a row, preceded by its workflow's id if the screen shows several workflows.
func (s *Screen) nameOf(r taskRow) string {
	if s.options.Many && !r.isWorkflow() {
		return r.workflow.ID + "/" + r.name()
	}
	return r.name()
}

// taskNote returns the note of a task in a table, which has room only for the cause of an error.
func (s *Screen) taskNote(r taskRow, now time.Time) string {
	if !r.task.Status.Failure() {
		return s.noteWithPastOf(r, now)
	}
	note := reason.Cause(r.task.Reason)
	if next := view.NextAttempt(r.workflow, r.task); next.Text != "" {
		return next.Describe(now) + ": " + note
	}
	return note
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

// noteWithPastOf returns the note of a row, together with the task's previous failure, unless the task has failed
// again.
func (s *Screen) noteWithPastOf(r taskRow, now time.Time) string {
	note := s.noteOf(r, now)
	if r.task == nil || r.task.Status.Failure() {
		return note
	}
	earlier := r.task.EarlierFailures()
	if len(earlier) == 0 {
		return note
	}
	last := earlier[len(earlier)-1]
	if s.IsTable() {
		last.Reason = reason.Cause(last.Reason)
	}
	failure := last.Describe()
	if note == "" {
		return failure
	}
	return note + "; " + failure
}

// errorsOf returns the full error texts of a workflow's tasks. It adds the workflow's own error unless a task has the
// same text. Tasks with the same error share a line.
func (s *Screen) errorsOf(w *notifier.Workflow) (errs []string) {
	var texts []string
	names := make(map[string][]string) // the names of the tasks, by error text
	for _, task := range w.Tasks {
		own := view.EarlierFailures(task)
		if task.Status.Failure() && task.Reason != "" {
			own = append(own, task.Reason)
		}
		for _, text := range own {
			if names[text] == nil {
				texts = append(texts, text)
			}
			names[text] = append(names[text], s.nameOf(taskRow{workflow: w, task: task}))
		}
	}
	for _, text := range texts {
		errs = append(errs, andOthers(names[text][0], len(names[text])-1)+": "+text)
	}
	if _, text := view.ErrorOf(w.Summary()); text != "" && names[text] == nil && text == w.Reason {
		errs = append(errs, "workflow "+w.ID+": "+text)
	}
	return errs
}

// andOthers returns "order-1" or "order-1 and 5 more".
func andOthers(name string, others int) string {
	if others == 0 {
		return name
	}
	return fmt.Sprintf("%s and %d more", name, others)
}

// workflowTable returns a table with one row for each workflow, starting with the workflows that have problems. It has
// at most limit rows besides the titles. Workflows with the same error share a row.
func (s *Screen) workflowTable(limit int, now time.Time) table {
	filteredOut := func(w *notifier.Summary) bool { return !s.shows(w.Status, w.Shown(), view.WorkflowStatus(w)) }
	all := slices.DeleteFunc(slices.Clone(s.all), filteredOut)
	notifier.SortSummaries(all, now)
	s.shown = workflowsThatFit(view.FoldErrors(all), limit, now)

	t := table{rows: []row{titlesOf("WORKFLOW", workflowColumns)}, hidden: len(all)}
	for _, w := range s.shown {
		t.hidden -= 1 + len(w.Others)
		next := row{
			name:     w.ID,
			status:   view.WorkflowStatus(w.Summary),
			cells:    cellsOf(w.Summary, workflowColumns, now),
			note:     w.Note().Describe(now),
			waitsFor: view.WaitsFor(w.TaskState),
		}
		if len(w.Others) > 0 {
			next.name += fmt.Sprintf(" +%d", len(w.Others))
		}
		t.rows = append(t.rows, next)
	}
	return t
}

// workflowsThatFit returns at most limit of the sorted workflows. It picks them round-robin by group and status, so
// that many failed or many waiting workflows do not push out all the others.
func workflowsThatFit(sorted []*view.Fold, limit int, now time.Time) []*view.Fold {
	type kind struct {
		group  notifier.Group
		status notifier.Status
	}
	type candidate struct{ turn, index int }
	const healthyEvery = 3 // healthy running workflows get a row only in every third round
	seen := make(map[kind]int)
	candidates := make([]candidate, len(sorted))
	for i, w := range sorted {
		k := kind{w.Group(now), w.Shown()}
		candidates[i] = candidate{turn: seen[k], index: i}
		seen[k]++
		switch k.group {
		case notifier.GroupRunning:
			candidates[i].turn *= healthyEvery
		case notifier.GroupEnded: // ended workflows get only the rows that are left
			candidates[i].turn = healthyEvery * len(sorted)
		}
	}
	slices.SortStableFunc(candidates, func(a, b candidate) int { return a.turn - b.turn })
	candidates = candidates[:min(len(candidates), limit)]
	slices.SortFunc(candidates, func(a, b candidate) int { return a.index - b.index })

	fitting := make([]*view.Fold, len(candidates))
	for i, c := range candidates {
		fitting[i] = sorted[c.index]
	}
	return fitting
}

// counted lists the statuses that the headline counts, in order, each with its label.
var counted = []struct {
	status notifier.Status
	words  string
}{
	{notifier.StatusRunning, "running"},
	{notifier.StatusWaiting, "waiting"},
	{notifier.StatusPaused, "paused"},
	{notifier.StatusPending, "pending"},
	{view.Unknown, "unknown"},
	{view.Failing, "failing"},
	{notifier.StatusFailed, "failed"},
	{notifier.StatusTimedOut, "timed out"},
	{view.Terminated, "terminated"},
	{notifier.StatusCanceled, "canceled"},
	{notifier.StatusSuccess, "succeeded"},
}

// headline counts workflows by the status in their rows: "20 running, 5 waiting, 2 failed".
func headline(workflows []*notifier.Summary) string {
	counts := make(map[notifier.Status]int)
	for _, w := range workflows {
		counts[view.WorkflowStatus(w)]++
	}
	var parts []string
	for _, c := range counted {
		if n := counts[c.status]; n > 0 || c.status == notifier.StatusRunning {
			parts = append(parts, fmt.Sprintf("%d %s", n, c.words))
		}
	}
	return strings.Join(parts, ", ")
}
