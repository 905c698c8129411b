package web

import (
	"cmp"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/reason"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/screen/view"
	"github.com/compozy/temporal-redis/notifier"
)

const (
	// maxFailures is the maximum number of earlier errors in a task's row. The row shows the newest errors.
	maxFailures = 5
	// maxSpans is the maximum number of spans in a task's row. The row shows the newest spans.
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
	// Note describes what is wrong with the workflow. Error is the full text of its error, if any, and FailedTask names
	// the task that the error came from.
	Note         notifier.Note `json:"note,omitzero"`
	Error        string        `json:"error,omitempty"`
	FailedTask   string        `json:"failed_task,omitempty"`
	Tasks        int           `json:"tasks"`
	MoreChildren int           `json:"more_children,omitempty"`
	Incomplete   bool          `json:"incomplete,omitempty"`
	// Details is what the workflow has set with SetCurrentDetails.
	Details string `json:"details,omitempty"`
	// Limit is set if Note mentions a limit or an account. It identifies that row in the view of limits.
	Limit string `json:"limit,omitempty"`
	// Problem explains why there are no events.
	Problem string `json:"problem,omitempty"`
}

// batchRow is the JSON form of a view.Batch.
type batchRow struct {
	Headline string     `json:"headline"`
	Finished int        `json:"finished"`
	Rate     string     `json:"rate,omitempty"`
	Groups   []groupRow `json:"groups"`
}

// groupRow is the JSON form of a view.Group.
type groupRow struct {
	Key    string          `json:"key"`
	Status notifier.Status `json:"status"`
	Note   string          `json:"note,omitempty"`
	Folded bool            `json:"folded,omitempty"`
	Tasks  []int           `json:"tasks"` // the N in the name of each task's part, "task N"
	// WaitsSince is when the longest wait began, if the tasks wait. Partial means that it may have begun earlier.
	WaitsSince time.Time `json:"waits_since,omitzero"`
	Partial    bool      `json:"partial,omitempty"`
}

// taskRow is the JSON form of a notifier.Task.
type taskRow struct {
	Name         string             `json:"name"`
	ActivityType string             `json:"activity_type,omitempty"`
	Status       notifier.Status    `json:"status"`
	Try          int32              `json:"try,omitempty"`
	Note         notifier.Note      `json:"note,omitzero"`
	Next         notifier.Note      `json:"next,omitzero"` // when it is retried
	Progress     *notifier.Progress `json:"progress,omitempty"`
	Failures     []string           `json:"failures,omitempty"` // the errors of earlier attempts
	MoreFailures int                `json:"more_failures,omitempty"`
	Spans        []spanRow          `json:"spans,omitempty"`
	// Ran is how long the task has run, and Waited is how long it has waited for each cause, in milliseconds. Neither
	// includes a span that is still open; the browser adds that time.
	Ran    int64            `json:"ran_ms"`
	Waited map[string]int64 `json:"waited_ms,omitempty"`
	// Partial means that the log has lost the first events of the task, so that its times are lower bounds.
	Partial bool `json:"partial,omitempty"`
}

// spanRow is the JSON form of a notifier.Span.
type spanRow struct {
	Status  notifier.Status `json:"status"`
	For     string          `json:"for,omitempty"` // what the task waits for
	Try     int32           `json:"try"`
	Outcome notifier.Status `json:"outcome,omitempty"` // how the attempt ended; set only in a RUNNING span
	From    time.Time       `json:"from"`
	To      time.Time       `json:"to,omitzero"` // zero while the span is open
}

func headRowOf(w *notifier.Workflow, c view.Conditions) headRow {
	summary := c.Workflow(w.Summary())
	head := headRow{
		ID:         w.ID,
		RunID:      w.RunID,
		Type:       w.Type,
		ParentID:   w.ParentID,
		Status:     view.WorkflowStatus(summary),
		Started:    w.Started,
		Ended:      endOf(&w.Run),
		Note:       summary.Run.Note(),
		Tasks:      len(w.Tasks),
		Incomplete: w.Incomplete,
	}
	head.FailedTask, head.Error = view.ErrorOf(summary)
	if head.Error != "" || head.Status == view.Unknown {
		head.Note = summary.Note()
	} else if id := limitOf(summary, c); id.Name != "" {
		head.Note, head.Limit = summary.Note(), id.String()
	}
	return head
}

// limitOf returns the limit or account that the note of a summary names, or the zero ID.
func limitOf(shown *notifier.Summary, c view.Conditions) limits.ID {
	account := view.AccountOf(shown.TaskState)
	switch limit := c.Blocker(shown).Limit; {
	case limit != nil && (view.IsBehindLimit(shown.TaskState) || limit.Name == shown.QueueWithoutWorker):
		return limit.ID
	case account != "" && shown.QueueWithoutWorker == "":
		return limits.ID{Kind: limits.Account, Name: account}
	}
	return limits.ID{}
}

func batchRowOf(w *notifier.Workflow, batch *view.Batch, now time.Time) batchRow {
	index := make(map[*notifier.Task]int, len(w.Tasks))
	for i, task := range w.Tasks {
		index[task] = i
	}
	row := batchRow{Headline: batch.Headline(), Rate: batch.Rate(now)}
	row.Finished, _ = batch.Finished()
	for _, group := range batch.Groups {
		next := groupRow{Key: group.Key, Status: group.Status, Note: group.Note, Folded: group.Folded()}
		if group.WaitsFor != "" {
			next.WaitsSince = group.Since
		}
		for _, task := range group.Tasks {
			next.Tasks = append(next.Tasks, index[task])
			next.Partial = next.Partial || view.LacksBeginning(w, task)
		}
		row.Groups = append(row.Groups, next)
	}
	return row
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

func taskRowOf(w *notifier.Workflow, task *notifier.Task, c view.Conditions) taskRow {
	state := c.Task(task.State)
	row := taskRow{
		Name:         task.Name,
		ActivityType: task.ActivityType,
		Status:       view.TaskStatus(state),
		Try:          task.Try,
		Note:         noteForPage(state.Note()),
		Next:         view.NextAttempt(w, task),
		Partial:      view.LacksBeginning(w, task),
	}
	if row.Status == notifier.StatusRunning {
		row.Progress = state.Progress
	}

	failures := view.EarlierFailures(task)
	row.MoreFailures = max(len(failures)-maxFailures, 0)
	row.Failures = failures[row.MoreFailures:]

	knownUntil := endOf(&w.Run) // zero while the last span continues
	if row.Status == view.Unknown {
		knownUntil = state.Since
	}
	for _, attempt := range task.Attempts() {
		for _, span := range attempt.Spans {
			span.To = cmp.Or(span.To, knownUntil)
			if span.To.IsZero() && view.IsBehindLimit(state) {
				span.Status, span.Reason = notifier.StatusWaiting, reason.Lock
			}
			row.addSpan(span, attempt)
		}
	}
	if row.Status == view.Unknown {
		row.Spans = append(row.Spans, spanRow{Status: view.Unknown, Try: task.Try, From: knownUntil})
	}
	surplus := max(len(row.Spans)-maxSpans, 0)
	row.Spans = row.Spans[surplus:]
	return row
}

func (row *taskRow) addSpan(span notifier.Span, of notifier.Attempt) {
	next := spanRow{Status: span.Status, Try: of.Try, From: span.From, To: span.To}
	length := span.Length(time.Time{}).Milliseconds() // 0 while the span is open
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
