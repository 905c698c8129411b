package redisstate

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/uses"
)

// useReporter records which workflows use a store's values, so that the values do not expire while those workflows are
// open. The user is the run of an activity's context, and for a saved config also its Entry.Workflow.
type useReporter struct {
	recorder *uses.Recorder // nil unless the store is the plugin's
}

// readConfig records a read in the background.
func (r *useReporter) readConfig(ctx context.Context, ref Ref) {
	if r.recorder != nil {
		r.recorder.Used(uses.RunOf(ctx), uses.Config(ref.ID, string(ref.Digest)))
	}
}

// readKey records a read in the background.
func (r *useReporter) readKey(ctx context.Context, key string, ttl time.Duration) {
	if r.recorder != nil {
		r.recorder.Used(uses.RunOf(ctx), uses.Key(key, ttl))
	}
}

// queueConfigs queues the commands that record writes.
func (r *useReporter) queueConfigs(ctx context.Context, p redis.Pipeliner, writes []*configWrite) {
	if r.recorder == nil {
		return
	}
	writer, byRun := uses.RunOf(ctx), make(map[uses.Run][]uses.Use)
	for _, w := range writes {
		u := uses.Config(w.Ref.ID, string(w.Ref.Digest))
		if writer.Workflow != "" {
			byRun[writer] = append(byRun[writer], u)
		}
		if owner := (uses.Run{Workflow: w.value.Workflow}); owner.Workflow != "" && owner.Workflow != writer.Workflow {
			byRun[owner] = append(byRun[owner], u)
		}
	}
	for run, used := range byRun {
		r.recorder.QueueAdd(ctx, p, run, used...)
	}
}

// queueKey queues the command that records a write.
func (r *useReporter) queueKey(ctx context.Context, p redis.Pipeliner, key string, ttl time.Duration) {
	if writer := uses.RunOf(ctx); r.recorder != nil && writer.Workflow != "" {
		r.recorder.QueueAdd(ctx, p, writer, uses.Key(key, ttl))
	}
}
