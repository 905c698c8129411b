package notifier

import (
	"context"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// The index lists the workflow ids that publish events, for Hub.Active, Hub.Recent and SubscribeAll.
// It has two sorted sets, one of active workflows and one of those that have ended recently, with
// times as scores. It is written after the log and may be incomplete, so readers also check the log.

// endedFor is how long the index lists a workflow after its end.
const endedFor = 15 * time.Minute

// updateIndex writes the entry of a workflow id if it has begun or ended with these entries, or if that
// failed before.
func (p *BackgroundPublisher) updateIndex(workflowID string, entries []*entry, begun bool) {
	var own *Event // last status of the workflow itself
	for _, e := range entries {
		if e.Kind == KindStatus && e.OfWorkflow() {
			own = &e.Event
		}
	}
	_, missed := p.missed.LoadAndDelete(workflowID)
	if !begun && !missed && (own == nil || !own.EndsWorkflow()) {
		return
	}
	err := p.withTimeout(p.ctx, func(ctx context.Context) error { return p.sink.writeIndex(ctx, workflowID, own, &entries[0].Event) })
	if err != nil { // the next event tries again
		p.missed.Store(workflowID, true)
		p.tel.Metrics.PublishErrors.WithLabelValues(rediserr.Classify(p.ctx, err).String()).Inc()
	}
}

// writeIndex writes the entry of a workflow id, given its own last status, which may be nil, and its first
// event. The two sets can be on different masters of a Cluster. So the end is written to the set of ended
// workflows first, and whoever adds a workflow to the other set because of a task looks for the end after
// that.
func (l *eventLog) writeIndex(ctx context.Context, workflowID string, own, first *Event) error {
	if own != nil && own.EndsWorkflow() {
		if err := l.addTo(ctx, l.space.Ended(), workflowID, endedFor); err != nil {
			return err
		}
		return l.client.ZRem(ctx, l.space.Active(), workflowID).Err()
	}
	if err := l.addTo(ctx, l.space.Active(), workflowID, l.retention); err != nil || own != nil {
		return err
	}
	end, err := l.client.ZMScore(ctx, l.space.Ended(), workflowID).Result()
	if err != nil || end[0] <= float64(first.Time.UnixMilli()) {
		return err
	}
	return l.client.ZRem(ctx, l.space.Active(), workflowID).Err()
}

// addTo adds a workflow id to a set of the index, and removes those that are older than age.
func (l *eventLog) addTo(ctx context.Context, set, workflowID string, age time.Duration) error {
	at := time.Now()
	_, err := l.client.Pipelined(ctx, func(p redis.Pipeliner) error {
		p.ZAdd(ctx, set, redis.Z{Score: float64(at.UnixMilli()), Member: workflowID})
		p.ZRemRangeByScore(ctx, set, "-inf", strconv.FormatInt(at.Add(-age).UnixMilli(), 10))
		p.PExpire(ctx, set, age)
		return nil
	})
	return err
}
