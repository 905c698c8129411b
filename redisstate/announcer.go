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
	logDenied sync.Once // logs that the user may not publish
}

// announce publishes that the configs of ids have changed. Only processes before 0.4.0 listen, if they
// set NearCacheByKey; without the message they read the old config for up to 30 s. The release after
// 0.4.0 can do without this file.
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
