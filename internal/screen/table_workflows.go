package screen

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/compozy/temporal-redis/internal/screen/view"
	"github.com/compozy/temporal-redis/notifier"
)

// workflowTable returns one row for each workflow, trouble first, in at most limit rows besides the titles. Workflows with
// the same error share a row.
func (s *Screen) workflowTable(limit int, now time.Time) table {
	filteredOut := func(w *notifier.Summary) bool { return !s.shows(w.Shown()) && !s.shows(w.Status) }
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

// workflowsThatFit returns at most limit of the sorted workflows. The kinds of workflows take turns: neither a day's
// failures nor a long queue must push out all the rest.
func workflowsThatFit(sorted []*view.Fold, limit int, now time.Time) []*view.Fold {
	type kind struct {
		group  notifier.Group
		status notifier.Status
	}
	type candidate struct{ turn, index int }
	const healthyEvery = 3 // turns
	seen := make(map[kind]int)
	candidates := make([]candidate, len(sorted))
	for i, w := range sorted {
		k := kind{w.Group(now), w.Shown()}
		candidates[i] = candidate{turn: seen[k], index: i}
		seen[k]++
		switch k.group {
		case notifier.GroupRunning:
			candidates[i].turn *= healthyEvery
		case notifier.GroupEnded: // they get what is left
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

// counted has the statuses in the order of the headline, with their words.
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
