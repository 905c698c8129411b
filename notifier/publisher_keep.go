package notifier

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	pipeline "github.com/compozy/temporal-redis/internal/connection/batch"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/keys"
)

// keptRun tells whether Redis lacks the status of an open run.
type keptRun struct {
	HasNoLog     bool
	HasOnlyTasks bool // the log has events of the run's tasks, but no status of the run itself
}

// keep gives the logs of open runs their whole retention again, and keeps them in the index. It uses only WorkflowID and
// RunID of each event.
func (l *eventLog) keep(ctx context.Context, runs []Event) ([]keptRun, error) {
	found := make([]runInLog, len(runs))
	args := []any{"zmscore", l.space.Ended()}
	for _, run := range runs {
		args = append(args, run.WorkflowID)
	}
	ends := redis.NewFloatSliceCmd(ctx, args...)
	errExtend := pipeline.Send(ctx, l.client.Pipelined, func(p redis.Pipeliner) {
		for i, run := range runs {
			k := l.space.Events(run.WorkflowID)
			for _, key := range []string{k.Seq, k.Epoch, k.Log, k.Snapshot, k.Details} {
				p.Do(ctx, "pexpire", key, l.ttl().Milliseconds(), "gt")
			}
			found[i] = queueRunInLog(ctx, p, k, &run)
		}
		pipeline.QueueOptional(ctx, p, ends)
	})

	// List the workflows behind new ones, because readers take the newest.
	listed := time.Now().Add(l.retention - l.ttl())
	var open, justEnded []redis.Z
	kept := make([]keptRun, len(runs))
	for i, run := range runs {
		switch {
		case found[i].log.Val() == 0:
			kept[i].HasNoLog = true
		case ends.Err() == nil && ends.Val()[i] == 0:
			kept[i].HasOnlyTasks = found[i].hasOnlyTasks()
			open = append(open, listedAt(listed, run.WorkflowID))
		default: // either Temporal's list is behind, or the id has started again and so is in the index
			justEnded = append(justEnded, listedAt(listed, run.WorkflowID))
		}
	}
	errList := pipeline.Send(ctx, l.client.Pipelined, func(p redis.Pipeliner) {
		addToSet(ctx, p, l.space.Active(), redis.ZAddArgs{GT: true, Members: open}, l.retention)
		addToSet(ctx, p, l.space.Active(), redis.ZAddArgs{GT: true, XX: true, Members: justEnded}, l.retention)
	})
	return kept, rediserr.Wrap(ctx, "notifier: extend", "events", l.reload(ctx, cmp.Or(errExtend, errList)))
}

// runInLog has the replies that tell what a log has of one run.
type runInLog struct {
	log        *redis.IntCmd
	firstEvent *redis.StringCmd
	ownScores  *redis.FloatSliceCmd // with and without the run id, which a program's own events may lack
}

func queueRunInLog(ctx context.Context, p redis.Pipeliner, k keys.Events, run *Event) runInLog {
	r := runInLog{
		log:        p.Exists(ctx, k.Seq),
		firstEvent: redis.NewStringCmd(ctx, "hget", k.Details, runField+run.RunID),
		ownScores:  redis.NewFloatSliceCmd(ctx, "zmscore", k.Snapshot, run.TaskKey(), Event{}.TaskKey()),
	}
	pipeline.QueueOptional(ctx, p, r.firstEvent)
	pipeline.QueueOptional(ctx, p, r.ownScores)
	return r
}

// hasOnlyTasks is false for a run without any events. Such a run follows another one in the log, and may still be waiting
// for a worker.
func (r runInLog) hasOnlyTasks() bool {
	return r.firstEvent.Err() == nil && slices.Equal(r.ownScores.Val(), []float64{0, 0})
}
