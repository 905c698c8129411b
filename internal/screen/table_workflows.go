package screen

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/compozy/temporal-redis/notifier"
)

// workflowTable returns one row for each workflow, trouble first, in at most limit rows besides the titles.
func (s *Screen) workflowTable(limit int, now time.Time) table {
	filteredOut := func(w *notifier.Summary) bool { return !s.shows(w.Shown()) && !s.shows(w.Status) }
	all := slices.DeleteFunc(slices.Clone(s.all), filteredOut)
	notifier.SortSummaries(all, now)
	s.shown = workflowsThatFit(all, limit)

	t := table{rows: []row{titlesOf("WORKFLOW", workflowColumns)}, hidden: len(all) - len(s.shown)}
	for _, w := range s.shown {
		t.rows = append(t.rows, row{
			name:   w.ID,
			status: w.Shown(),
			cells:  cellsOf(w, workflowColumns, now),
			note:   w.Note().Describe(now),
		})
	}
	return t
}

// workflowsThatFit returns at most limit of the sorted workflows. Failed ones come first and stay for a day, so they
// have to leave up to half of the rows to running ones.
func workflowsThatFit(sorted []*notifier.Summary, limit int) []*notifier.Summary {
	var failed, running int
	for _, w := range sorted {
		switch {
		case w.Failed():
			failed++
		case !w.Ended():
			running++
		}
	}
	roomForFailed := max(limit-running, (limit+1)/2)
	fitting := slices.Concat(sorted[:min(failed, roomForFailed)], sorted[failed:])
	return fitting[:min(len(fitting), limit)]
}

// The words by which the headline counts workflows.
const (
	countRunning   = "running"
	countLocked    = "wait for a lock"
	countPaused    = "paused"
	countNoWorker  = "without a worker"
	countFailed    = "failed"
	countCanceled  = "canceled"
	countSucceeded = "succeeded"
)

// headline counts workflows: "20 running, 5 wait for a lock, 2 failed".
func headline(workflows []*notifier.Summary) string {
	counts := make(map[string]int)
	for _, w := range workflows {
		counts[countedAs(w)]++
	}
	var parts []string
	for _, words := range []string{countRunning, countLocked, countPaused, countNoWorker, countFailed, countCanceled, countSucceeded} {
		n := counts[words]
		switch {
		case n == 1 && words == countLocked:
			parts = append(parts, "1 waits for a lock")
		case n > 0 || words == countRunning:
			parts = append(parts, fmt.Sprintf("%d %s", n, words))
		}
	}
	return strings.Join(parts, ", ")
}

func countedAs(w *notifier.Summary) string {
	switch {
	case w.Failed():
		return countFailed
	case w.Ended() && w.Status == notifier.StatusCanceled:
		return countCanceled
	case w.Ended():
		return countSucceeded
	case w.QueueWithoutWorker != "":
		return countNoWorker
	case w.Shown() == notifier.StatusPaused:
		return countPaused
	case w.TaskState.Blocked():
		return countLocked
	}
	return countRunning
}
