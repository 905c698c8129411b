package screen

import (
	"fmt"
	"strconv"
	"time"

	"github.com/compozy/temporal-redis/internal/screen/view"
	"github.com/compozy/temporal-redis/notifier"
)

// To add a column to watch, add a line to one of these lists, and write the function that returns its cell. The columns
// stand between the status and the note, aligned to the right. docs/getting-started.md shows the table.

// taskColumns are the columns of `watch ID`.
var taskColumns = []column[taskRow]{
	{title: "TRY", minWidth: 3, cell: tryCell},
	{title: "WAITED", minWidth: 7, cell: waitedCell},
	{title: "RAN", minWidth: 7, cell: ranCell},
}

// workflowColumns are the columns of `watch --all`.
var workflowColumns = []column[*notifier.Summary]{
	{title: "TASKS", minWidth: 5, cell: tasksCell},
	{title: "TIME", minWidth: 7, cell: timeCell},
}

// column is a column of a table whose rows are of the type R.
type column[R any] struct {
	title    string
	minWidth int
	cell     func(row R, now time.Time) string
}

// taskRow is a row of `watch ID`: a task, a folded group of tasks, or the workflow itself.
type taskRow struct {
	workflow *notifier.Workflow
	task     *notifier.Task // nil unless the row is one task; task.Event() has all fields of its last status
	group    *view.Group    // nil unless the row is a group
	// behindLimit is true if its tasks wait for a limit. Their time in the task queue then counts as waiting.
	behindLimit bool
}

func tryCell(r taskRow, _ time.Time) string {
	if r.task == nil || r.task.Try == 0 {
		return ""
	}
	return strconv.Itoa(int(r.task.Try))
}

// waitedCell returns how long a task has waited. For a group of waiting tasks, it returns the longest wait.
func waitedCell(r taskRow, now time.Time) string {
	tasks := []*notifier.Task{r.task}
	switch {
	case r.group != nil && r.group.WaitsFor != "":
		tasks = r.group.Tasks
	case r.task == nil:
		return ""
	}
	var longest time.Duration
	atLeast := false
	for _, task := range tasks {
		_, waited := task.Times(r.workflow.Until(now))
		if r.behindLimit && task.Status == notifier.StatusPending {
			waited += now.Sub(task.Since)
		}
		longest = max(longest, waited)
		atLeast = atLeast || view.LacksBeginning(r.workflow, task)
	}
	return bounded(clock(longest, tasks[0].Status), atLeast)
}

func ranCell(r taskRow, now time.Time) string {
	switch {
	case r.group != nil:
		return ""
	case r.task == nil:
		return clock(r.workflow.Elapsed(now), r.workflow.Status)
	}
	ran, _ := r.task.Times(r.workflow.Until(now))
	mayHaveRun := r.task.Status.Terminal() || r.task.Status == notifier.StatusRunning || r.task.Try > 1
	atLeast := view.TaskStatus(r.task.State) == view.Unknown || (mayHaveRun && view.LacksBeginning(r.workflow, r.task))
	return bounded(clock(ran, r.task.Status), atLeast)
}

// bounded returns the text of a duration, marked as a lower bound if atLeast is set.
func bounded(text string, atLeast bool) string {
	switch {
	case !atLeast:
		return text
	case text == "":
		return "?"
	}
	return ">" + text
}

func tasksCell(w *notifier.Summary, _ time.Time) string {
	if w.Tasks == 0 {
		return ""
	}
	return fmt.Sprintf("%d/%d", w.TasksDone, w.Tasks)
}

func timeCell(w *notifier.Summary, now time.Time) string { return clock(w.Elapsed(now), w.Status) }

// clock formats a duration. Until the status is terminal it shows whole seconds, so that the table changes once a second.
func clock(d time.Duration, s notifier.Status) string {
	switch {
	case d <= 0:
		return ""
	case !s.Terminal() || d >= time.Minute:
		return d.Truncate(time.Second).String()
	case d >= time.Second:
		return fmt.Sprintf("%.1fs", d.Seconds())
	}
	return d.Round(time.Millisecond).String()
}
