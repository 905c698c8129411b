package screen

import (
	"fmt"
	"strconv"
	"time"

	"github.com/compozy/temporal-redis/notifier"
)

// column is a column of a table of watch, whose rows are of the type R. It stands between the status and the note, and
// is aligned to the right.
type column[R any] struct {
	title string
	width int // at least
	cell  func(row R, now time.Time) string
}

// taskRow is a row of `watch ID`: a task, or with a nil task the workflow itself.
type taskRow struct {
	workflow *notifier.Workflow
	task     *notifier.Task
}

// taskColumns are the columns of `watch ID`.
var taskColumns = []column[taskRow]{
	{"TRY", 3, func(r taskRow, _ time.Time) string {
		if r.task == nil || r.task.Try == 0 {
			return ""
		}
		return strconv.Itoa(int(r.task.Try))
	}},
	{"WAITED", 7, func(r taskRow, now time.Time) string {
		if r.task == nil {
			return ""
		}
		_, waited := r.task.Times(r.workflow.Until(now))
		return clock(waited, r.task.Status)
	}},
	{"RAN", 7, func(r taskRow, now time.Time) string {
		if r.task == nil {
			return clock(r.workflow.Elapsed(now), r.workflow.Status)
		}
		ran, _ := r.task.Times(r.workflow.Until(now))
		return clock(ran, r.task.Status)
	}},
}

// workflowColumns are the columns of `watch --all`.
var workflowColumns = []column[*notifier.Summary]{
	{"TASKS", 5, func(w *notifier.Summary, _ time.Time) string {
		if w.Tasks == 0 {
			return ""
		}
		return fmt.Sprintf("%d/%d", w.TasksDone, w.Tasks)
	}},
	{"TIME", 7, func(w *notifier.Summary, now time.Time) string { return clock(w.Elapsed(now), w.Status) }},
}

// clock formats a time. While it runs, it changes once a second.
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
