package notifier

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"
)

// needsPruning reports whether a snapshot with so many tasks, and so many fields in its details, is too large. Each
// task accounts for at most three fields: its status, its progress and its run. Further fields belong to runs without
// statuses, or are progress of tasks without statuses, which earlier releases store.
func (l *eventLog) needsPruning(tasks, fields int64) bool {
	const fieldsPerTask = 3
	return tasks > int64(l.tasks) || fields > fieldsPerTask*int64(l.tasks)
}

// prune removes tasks from the snapshot until it has three quarters of its largest size: first
// finished tasks, then others, each the oldest first. A task that changes at the same moment may be
// missing from the snapshot until its next event. Its entries stay in the log. It also removes the oldest runs, and
// progress without a status.
func (l *eventLog) prune(ctx context.Context, workflowID string) error {
	v, err := l.read(ctx, workflowID, extent{newest: 1, snapshot: true})
	if err != nil {
		return err
	}

	keep := l.tasks * 3 / 4
	gone := make(map[string]bool) // by task key
	var members []any
	for _, task := range surplusTasks(v, keep) {
		gone[task] = true
		members = append(members, task)
	}
	fields := orphanedProgress(v)
	for _, run := range surplusRuns(v, keep) {
		fields = append(fields, runField+run)
	}
	for field := range v.details {
		_, task, _ := strings.Cut(field, ":")
		if gone[task] {
			fields = append(fields, field)
		}
	}

	k := l.space.Events(workflowID)
	_, err = l.client.TxPipelined(ctx, func(pipe redis.Pipeliner) error {
		if len(members) > 0 {
			pipe.ZRem(ctx, k.Snapshot, members...)
		}
		if len(fields) > 0 {
			pipe.HDel(ctx, k.Details, fields...)
		}
		return nil
	})
	return err
}

// surplusTasks returns the keys of the tasks to remove so that keep tasks remain.
func surplusTasks(v *view, keep int) []string {
	var finished, unfinished []string
	for _, e := range v.states { // the oldest first
		if e.Kind != KindStatus {
			continue
		}
		if e.Status.Terminal() {
			finished = append(finished, e.TaskKey())
		} else {
			unfinished = append(unfinished, e.TaskKey())
		}
	}
	tasks := slices.Concat(finished, unfinished)
	return tasks[:max(len(tasks)-keep, 0)]
}

// orphanedProgress returns the fields with the progress of tasks that have no status.
func orphanedProgress(v *view) (fields []string) {
	hasStatus := make(map[string]bool) // by task key
	for field := range v.details {
		if !strings.HasPrefix(field, progressField) && !strings.HasPrefix(field, runField) {
			_, task, _ := strings.Cut(field, ":")
			hasStatus[task] = true
		}
	}
	for field := range v.details {
		if task, isProgress := strings.CutPrefix(field, progressField); isProgress && !hasStatus[task] {
			fields = append(fields, field)
		}
	}
	return fields
}

// surplusRuns returns the ids of all runs but the keep newest.
func surplusRuns(v *view, keep int) []string {
	began := newTracker(v).began
	oldestFirst := slices.SortedFunc(maps.Keys(began), func(a, b string) int { return cmp.Compare(began[a], began[b]) })
	return oldestFirst[:max(len(oldestFirst)-keep, 0)]
}
