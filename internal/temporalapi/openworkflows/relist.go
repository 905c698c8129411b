package openworkflows

import (
	"context"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/temporalapi/history"
	"github.com/compozy/temporal-redis/notifier"
)

// An open run may have no status because Redis has lost it, or because it belongs to a program without the plugin. Only
// a task queue's own workers know which. So a sweep notes the task queues of such runs in the sorted set Queues. A worker
// that finds its queue there claims it, which makes another sweep due. These are the scores in that set:
const (
	noted    = 0
	claimed  = 1
	relisted = 2 // claiming the queue again has no effect, so runs that cannot be relisted cause no further sweeps
)

// wantsRelisting claims the task queues of this process, and reports whether any claim is still open.
func (k *Keeper) wantsRelisting(ctx context.Context, t turn) bool {
	queues := k.options.Queues()
	unserved := &redis.ZRangeBy{Min: "0", Max: "(2", Count: 1}
	if len(queues) == 0 || len(k.Client.ZRangeByScore(ctx, t.keys.Queues, unserved).Val()) == 0 {
		return false
	}
	var open *redis.StringSliceCmd
	err := k.send(ctx, func(p redis.Pipeliner) {
		addQueues(ctx, p, t, redis.ZAddArgs{XX: true, GT: true}, claimed, queues)
		open = p.ZRangeByScore(ctx, t.keys.Queues, &redis.ZRangeBy{Min: "(0", Max: "(2", Count: 1})
	})
	return err == nil && len(open.Val()) > 0
}

func addQueues(ctx context.Context, p redis.Pipeliner, t turn, args redis.ZAddArgs, score float64, queues []string) {
	for part := range slices.Chunk(queues, maxPerTrip) {
		args.Members = make([]redis.Z, len(part))
		for i, queue := range part {
			args.Members[i] = redis.Z{Score: score, Member: queue}
		}
		p.ZAddArgs(ctx, t.keys.Queues, args)
	}
}

// relister publishes the status of open runs that have none, during one sweep. Its errors do not fail the sweep, because
// nothing expires for them. It is not safe for concurrent use.
type relister struct {
	keeper *Keeper
	turn   turn

	hasPlugin map[string]bool // by task queue; false for a queue with unlisted runs that nobody has claimed
	isStuck   bool            // Redis takes no events, as when it is nearly full
}

func (k *Keeper) newRelister(ctx context.Context, t turn) *relister {
	r := &relister{keeper: k, turn: t, hasPlugin: make(map[string]bool)}
	ofOthers := k.Client.ZRangeByScore(ctx, t.keys.Queues, &redis.ZRangeBy{Min: "(0", Max: "+inf"}).Val()
	for _, queue := range slices.Concat(ofOthers, k.options.Queues()) {
		r.hasPlugin[queue] = true
	}
	return r
}

// lostRun is an open run without a status in Redis.
type lostRun struct {
	listedRun
	hasTasks bool // Redis has events of its tasks
}

func (r *relister) relist(ctx context.Context, runs []lostRun) {
	publisher, hasPublished := r.keeper.options.Publisher, false
	for _, run := range runs {
		switch {
		case r.isStuck, time.Since(run.GetStartTime().AsTime()) < r.turn.eventsWithin():
		case r.hasPlugin[run.GetTaskQueue()]:
			hasPublished = publisher.Publish(r.eventOf(run)) == nil || hasPublished
		default:
			r.hasPlugin[run.GetTaskQueue()] = false
		}
	}
	if hasPublished { // wait, so that these events do not push live events out of the publisher's buffer
		r.isStuck = publisher.Flush(ctx) != nil
	}
}

func (r *relister) eventOf(run lostRun) notifier.Event {
	created, due := run.GetStartTime().AsTime(), run.GetExecutionTime().AsTime()
	ev := notifier.Event{
		Kind: notifier.KindStatus, Status: notifier.StatusRunning, Started: history.StartOf(created, due, time.Now()), RunCreated: created,
		WorkflowID: r.keeper.eventID(run.GetExecution().GetWorkflowId()), RunID: run.GetExecution().GetRunId(), WorkflowType: run.GetType().GetName(),
	}
	if parent := run.GetParentExecution().GetWorkflowId(); parent != "" {
		ev.ParentID, ev.ParentRunID = r.keeper.eventID(parent), run.GetParentExecution().GetRunId()
	}
	switch isDue := !ev.Started.IsZero(); {
	case isDue:
	case run.hasTasks: // Temporal lists the delay even if the run has skipped it, as after a reset
		ev.Started = created
	default:
		ev.Status, ev.NextAttempt = notifier.StatusPending, due
	}
	return ev
}

// finish notes the task queues that nobody has claimed, and closes the claims that the sweep has served.
func (r *relister) finish(ctx context.Context) {
	var served, unclaimed []string
	for queue, hasPlugin := range r.hasPlugin {
		if hasPlugin {
			served = append(served, queue)
		} else {
			unclaimed = append(unclaimed, queue)
		}
	}
	_ = r.keeper.send(ctx, func(p redis.Pipeliner) {
		addQueues(ctx, p, r.turn, redis.ZAddArgs{XX: true}, relisted, served)
		addQueues(ctx, p, r.turn, redis.ZAddArgs{NX: true}, noted, unclaimed)
		// Do not renew the TTL, or the set would keep the names of all task queues that ever existed.
		p.Do(ctx, "pexpire", r.turn.keys.Queues, r.turn.interval.Milliseconds(), "nx")
	})
}
