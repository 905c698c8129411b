package web

import (
	"cmp"
	"strconv"
	"time"

	"github.com/compozy/temporal-redis/notifier"
)

const (
	// maxFailures is the number of earlier failures that a task's row has, the last ones.
	maxFailures = 5
	// maxSpans is the number of spans that a task's row has, the last ones.
	maxSpans = 200
	// maxChildren is the number of children that a workflow has rows for; those that need attention come first.
	maxChildren = 1000
)

// headRow is the selected workflow without its tasks.
type headRow struct {
	ID       string          `json:"workflow_id"`
	RunID    string          `json:"run_id,omitempty"`
	Type     string          `json:"workflow_type,omitempty"`
	ParentID string          `json:"parent_id,omitempty"`
	Status   notifier.Status `json:"status,omitempty"`
	Started  time.Time       `json:"started,omitzero"`
	Ended    time.Time       `json:"ended,omitzero"`
	// Note is its error, or why it does not go on. FailedTask is the task whose error that is.
	Note         notifier.Note `json:"note,omitzero"`
	FailedTask   string        `json:"failed_task,omitempty"`
	Tasks        int           `json:"tasks"`
	MoreChildren int           `json:"more_children,omitempty"`
	Incomplete   bool          `json:"incomplete,omitempty"`
	// Problem says why there are no events.
	Problem string `json:"problem,omitempty"`
}

// taskRow is a notifier.Task.
type taskRow struct {
	Name         string             `json:"name"`
	ActivityType string             `json:"activity_type,omitempty"`
	Status       notifier.Status    `json:"status"`
	Try          int32              `json:"try,omitempty"`
	Note         notifier.Note      `json:"note,omitzero"`
	Progress     *notifier.Progress `json:"progress,omitempty"`
	Failures     []string           `json:"failures,omitempty"` // of earlier attempts
	MoreFailures int                `json:"more_failures,omitempty"`
	Spans        []spanRow          `json:"spans,omitempty"`
	// Ran and Waited are milliseconds, Waited by what the task waited for. The page adds a last span that goes on.
	Ran    int64            `json:"ran_ms"`
	Waited map[string]int64 `json:"waited_ms,omitempty"`
}

// spanRow is a notifier.Span.
type spanRow struct {
	Status  notifier.Status `json:"status"`
	For     string          `json:"for,omitempty"` // what it waits for
	Try     int32           `json:"try"`
	Outcome notifier.Status `json:"outcome,omitempty"` // of the attempt, in a RUNNING span
	From    time.Time       `json:"from"`
	To      time.Time       `json:"to,omitzero"` // zero: it goes on
}

// workflowParts returns the selected workflow: "head", "task N" from 0, and "child ID". It returns none until something is known.
func (v *visitor) workflowParts() parts {
	w := &v.selected
	if w.ID == "" && v.problem == "" {
		return nil
	}
	if w.ID == "" {
		return parts{"head": headRow{ID: v.query.selected, Problem: v.problem}}
	}

	head := headRowOf(w, v.outage)
	rows := make(parts)
	for i, task := range w.Tasks {
		rows["task "+strconv.Itoa(i)] = taskRowOf(task, head.Ended, v.outage)
	}
	now := time.Now()
	children := childrenOf(w, v.listed, now)
	shown := min(len(children), maxChildren)
	for _, child := range children[:shown] {
		rows["child "+child.ID] = rowOf(child, now)
	}
	head.MoreChildren = len(children) - shown
	rows["head"] = head
	return rows
}

func headRowOf(w *notifier.Workflow, outage notifier.Outage) headRow {
	summary := w.Summary()
	if outage.Away {
		summary = summary.DuringOutage()
	}
	head := headRow{
		ID:         w.ID,
		RunID:      w.RunID,
		Type:       w.Type,
		ParentID:   w.ParentID,
		Status:     summary.Shown(),
		Started:    w.Started,
		Ended:      endOf(&w.Run),
		Note:       w.Note(),
		Tasks:      len(w.Tasks),
		Incomplete: w.Incomplete,
	}
	if w.Ended() {
		head.FailedTask = summary.Task
	}
	return head
}

// childrenOf returns the children of the newest run of a workflow, sorted for a list.
func childrenOf(parent *notifier.Workflow, all []*notifier.Summary, now time.Time) (children []*notifier.Summary) {
	for _, w := range all {
		ofEarlierRun := w.Ended() && w.Since.Before(parent.Started)
		if w.ParentID == parent.ID && !ofEarlierRun {
			children = append(children, w)
		}
	}
	notifier.SortSummaries(children, now)
	return children
}

// taskRowOf returns the row of a task. ended is the end of its workflow, or zero.
func taskRowOf(task *notifier.Task, ended time.Time, outage notifier.Outage) taskRow {
	state := task.State
	if outage.Away {
		state = state.DuringOutage()
	}
	row := taskRow{Name: task.Name, ActivityType: task.ActivityType, Status: state.Status, Try: task.Try, Note: state.Note()}
	if state.Status == notifier.StatusRunning {
		row.Progress = state.Progress
	}

	failures := task.EarlierFailures()
	row.MoreFailures = max(len(failures)-maxFailures, 0)
	for _, attempt := range failures[row.MoreFailures:] {
		row.Failures = append(row.Failures, attempt.Describe())
	}

	for _, attempt := range task.Attempts() {
		for _, span := range attempt.Spans {
			span.To = cmp.Or(span.To, ended)
			row.addSpan(span, attempt)
		}
	}
	surplus := max(len(row.Spans)-maxSpans, 0)
	row.Spans = row.Spans[surplus:]
	return row
}

func (row *taskRow) addSpan(span notifier.Span, of notifier.Attempt) {
	next := spanRow{Status: span.Status, Try: of.Try, From: span.From, To: span.To}
	length := span.Length(time.Time{}).Milliseconds() // 0 while it goes on
	switch span.Status {
	case notifier.StatusRunning:
		row.Ran += length
		if of.Status.Terminal() {
			next.Outcome = of.Status
		}
	case notifier.StatusWaiting, notifier.StatusPaused:
		next.For = notifier.WaitCause(span.Reason)
		if row.Waited == nil {
			row.Waited = make(map[string]int64)
		}
		row.Waited[next.For] += length
	}
	row.Spans = append(row.Spans, next)
}
