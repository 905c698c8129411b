package redisstate

import (
	"context"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/batch"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// announcer tells processes of releases before 0.4.0 that configs have changed.
type announcer struct {
	*backend
	logDenied sync.Once // logs once that the Redis user is not allowed to publish
}

// announce publishes an invalidation for each id. The only subscribers are processes before 0.4.0
// that set NearCacheByKey; without the message they would read a stale config for up to 30 s. This
// file can be removed once those releases no longer share a Redis with this one.
func (a *announcer) announce(ctx context.Context, ids ...string) {
	err := batch.Send(ctx, a.client.Pipelined, func(p redis.Pipeliner) {
		for _, id := range ids {
			p.Publish(ctx, a.space.Invalidation(), "{"+a.space.Config(id)+"}")
		}
	})
	if rediserr.Classify(ctx, err) != rediserr.Denied {
		return
	}
	a.logDenied.Do(func() {
		a.log.InfoContext(ctx, "The Redis user is not allowed to publish; processes before 0.4.0 with Options.NearCacheByKey may read stale configs for up to 30 s",
			"op", opSet.name, "family", configFamily, "remedy", "grant it +publish and the channel "+a.space.Invalidation())
	})
}
