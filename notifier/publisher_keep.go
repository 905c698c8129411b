package notifier

import (
	"cmp"
	"context"
	"time"

	"github.com/redis/go-redis/v9"

	pipeline "github.com/compozy/temporal-redis/internal/connection/batch"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// keep gives the logs of open workflows their whole retention again, keeps them in the index, and reports which of the
// logs exist.
func (l *eventLog) keep(ctx context.Context, workflowIDs []string) (exists []bool, _ error) {
	found := make([]*redis.IntCmd, len(workflowIDs))
	args := []any{"zmscore", l.space.Ended()}
	for _, id := range workflowIDs {
		args = append(args, id)
	}
	ends := redis.NewFloatSliceCmd(ctx, args...)
	errExtend := pipeline.Send(ctx, l.client.Pipelined, func(p redis.Pipeliner) {
		for i, id := range workflowIDs {
			k := l.space.Events(id)
			for _, key := range []string{k.Seq, k.Epoch, k.Log, k.Snapshot, k.Details} {
				p.Do(ctx, "pexpire", key, l.ttl().Milliseconds(), "gt")
			}
			found[i] = p.Exists(ctx, k.Seq)
		}
		pipeline.QueueOptional(ctx, p, ends)
	})

	// List the workflows behind new ones, because readers take the newest.
	listed := time.Now().Add(l.retention - l.ttl())
	var open, justEnded []redis.Z
	for i, id := range workflowIDs {
		exists = append(exists, found[i].Val() > 0)
		switch {
		case !exists[i]:
		case ends.Err() == nil && ends.Val()[i] == 0:
			open = append(open, listedAt(listed, id))
		default: // either Temporal's list is behind, or the id has started again and so is in the index
			justEnded = append(justEnded, listedAt(listed, id))
		}
	}
	errList := pipeline.Send(ctx, l.client.Pipelined, func(p redis.Pipeliner) {
		addToSet(ctx, p, l.space.Active(), redis.ZAddArgs{GT: true, Members: open}, l.retention)
		addToSet(ctx, p, l.space.Active(), redis.ZAddArgs{GT: true, XX: true, Members: justEnded}, l.retention)
	})
	return exists, rediserr.Wrap(ctx, "notifier: extend", "events", l.reload(ctx, cmp.Or(errExtend, errList)))
}
