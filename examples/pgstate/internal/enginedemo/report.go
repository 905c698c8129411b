package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
)

// row is the result of a workflow in PostgreSQL.
type row struct {
	Status   string
	Journal  []request
	IsFenced bool // a write has stored a fencing token of the workflow's lock
}

type request struct{ Task, Prompt string }

func readRows(ctx context.Context, url string) ([]row, error) {
	conn, err := pgx.Connect(ctx, url)
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)
	const query = "SELECT status, output, EXISTS (SELECT FROM fences WHERE resource = 'default/' || id) FROM states"
	rows, _ := conn.Query(ctx, query) // rows have the error too
	return pgx.CollectRows(rows, pgx.RowToStructByPos[row])
}

// report has what a run has measured.
type report struct {
	tasks   []task
	rows    []row
	metrics metrics
	seen    observations
}

// print prints the checks and the figures. It returns an error if a check fails.
func (r report) print(out io.Writer) (err error) {
	check := func(ok bool, format string, args ...any) {
		word := "ok  "
		if !ok {
			word, err = "FAIL", errors.New("a check failed")
		}
		fmt.Fprintf(out, word+"  "+format+"\n", args...)
	}
	fmt.Fprintln(out)
	right, writes, repeated := r.countResults()
	check(right == workflows, "%d of %d workflows have the right result in PostgreSQL", right, workflows)
	check(repeated == 0, "%d of %d writes were repeated; %d tasks ran again, and %d waited for Redis",
		repeated, writes, len(r.seen.retried), len(r.seen.paused))
	restored := int(r.metrics["redis_source_loads_total loaded"] + r.metrics["redis_source_loads_total unsaved"])
	if needed := len(r.seen.scheduledLate); needed > 0 || restored > 0 {
		check(restored >= needed, "%d configs were restored from PostgreSQL", restored)
	} else {
		fmt.Fprintln(out, "skip  no config had to be restored, because no task was scheduled after the kill; add tasks with needs and a duration")
	}
	r.printFigures(out)
	return err
}

// countResults compares each journal with the critical tasks of the file.
func (r report) countResults() (right, writes, repeated int) {
	want := make(map[request]bool)
	for _, t := range r.tasks {
		if t.Critical {
			want[request{t.ID, t.Prompt}] = true
		}
	}
	for _, row := range r.rows {
		got := make(map[request]bool)
		for _, written := range row.Journal {
			got[written] = true
		}
		writes += len(row.Journal)
		repeated += len(row.Journal) - len(got)
		if row.Status == "SUCCESS" && row.IsFenced && maps.Equal(got, want) {
			right++
		}
	}
	return right, writes, repeated
}

func (r report) printFigures(out io.Writer) {
	m := r.metrics
	fmt.Fprintln(out, "\nFrom /metrics of both workers, including the outage:")
	for _, name := range []string{"redis_cache_hits", "redis_lock_contention_total", "redis_pubsub_msgs_total"} {
		fmt.Fprintf(out, "  %-28s %.0f\n", name, m[name])
	}
	rate := func(name string, hits, misses float64, cause string) {
		fmt.Fprintf(out, "  %-28s %.0f %% of %.0f reads; %s\n", name, 100*hits/max(hits+misses, 1), hits+misses, cause)
	}
	rate("hit rate of configs", m["redis_cache_hits near"]+m["redis_cache_hits redis"], m["redis_cache_misses redis"], "Redis lost all configs")
	rate("hit rate of states", m["redis_cache_hits state"], m["redis_cache_misses state"], "each write causes a miss")

	if sorted := slices.Sorted(slices.Values(r.seen.latencies)); len(sorted) > 0 {
		percentile := func(p int) time.Duration { return sorted[len(sorted)*p/100].Round(100 * time.Microsecond) }
		fmt.Fprintf(out, "\nLatency of the %d events before the outage: median %v, p99 %v\n", len(sorted), percentile(50), percentile(99))
	}
}
