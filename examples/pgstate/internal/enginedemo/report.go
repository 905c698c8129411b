package main

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/compozy/temporal-redis/examples/internal/runner"
)

// maxPrintedAnswers limits the printed answers, so that the checks still fit on the screen.
const maxPrintedAnswers = 20

// report has what a run has measured.
type report struct {
	tasks   []task
	rows    []row
	metrics metrics
	seen    observations
}

// print prints some answers, the checks and the figures. It returns an error if a check fails.
func (r report) print(out io.Writer) error {
	if len(r.rows) > 0 {
		r.printAnswers(out, r.rows[0])
	}
	fmt.Fprintln(out)
	list := runner.Checklist{Out: out}
	right, answers, journal := r.countResults()
	list.Check(right == workflows, "%d of %d workflows have the right result in PostgreSQL", right, workflows)
	wanted := workflows * len(r.tasks)
	list.Check(answers.right == wanted, "%d of %d answers match those computed from the file", answers.right, wanted)
	repeated := answers.repeated + journal.repeated
	list.Check(repeated == 0, "%d of %d writes were repeated; %d tasks ran again, and %d waited for Redis",
		repeated, answers.all+journal.all, len(r.seen.retried), len(r.seen.paused))
	restored := int(r.metrics["redis_source_loads_total loaded"] + r.metrics["redis_source_loads_total unsaved"])
	if needed := len(r.seen.scheduledLate); needed > 0 || restored > 0 {
		list.Check(restored >= needed, "%d configs were restored from PostgreSQL", restored)
	} else {
		fmt.Fprintln(out, "skip  no config had to be restored, because no task was scheduled after the kill; add tasks with needs and a duration")
	}
	r.printFigures(out)
	return list.Err
}

// countResults compares each row with the file.
func (r report) countResults() (right int, answers, journal tally) {
	want := expectedRow(r.tasks)
	for _, got := range r.rows {
		hasAnswers := compare(&answers, got.Answers, want.Answers)
		hasJournal := compare(&journal, got.Journal, want.Journal)
		if got.Status == "SUCCESS" && got.IsFenced && hasAnswers && hasJournal {
			right++
		}
	}
	return right, answers, journal
}

func (r report) printAnswers(out io.Writer, of row) {
	fmt.Fprintf(out, "\nThe mock model's answers in %s (notes are the answers that a task needs):\n", of.ID)
	for i, t := range r.tasks {
		if i == maxPrintedAnswers {
			fmt.Fprintf(out, "  and %d more tasks\n", len(r.tasks)-i)
			return
		}
		text := "no answer"
		if found := slices.IndexFunc(of.Answers, func(a answer) bool { return a.Task == t.ID }); found >= 0 {
			text = of.Answers[found].Answer
		}
		fmt.Fprintf(out, "  %-16s %s\n", t.ID, text)
	}
}

func (r report) printFigures(out io.Writer) {
	const columns = "  %-28s %-20v %v\n"
	before, all := r.seen.metricsBefore, r.metrics
	fmt.Fprintln(out, "\nFrom /metrics of both workers:")
	fmt.Fprintf(out, columns, "", "before the outage", "in all")
	for _, name := range []string{"redis_cache_hits", "redis_lock_contention_total", "redis_pubsub_msgs_total"} {
		fmt.Fprintf(out, columns, name, int(before[name]), int(all[name]))
	}
	fmt.Fprintf(out, columns, "hit rate of configs", before.configHitRate(), all.configHitRate())
	fmt.Fprintf(out, columns, "hit rate of states", before.stateHitRate(), all.stateHitRate())
	fmt.Fprintln(out, "Redis lost all configs in the outage. Each write of a state causes a miss.")

	if sorted := slices.Sorted(slices.Values(r.seen.latencies)); len(sorted) > 0 {
		percentile := func(p int) time.Duration { return sorted[len(sorted)*p/100].Round(100 * time.Microsecond) }
		fmt.Fprintf(out, "\nLatency of the %d events before the outage: median %v, p99 %v\n", len(sorted), percentile(50), percentile(99))
	}
}
