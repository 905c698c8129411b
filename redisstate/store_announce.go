package redisstate

import (
	"context"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/batch"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// announce publishes that the configs of ids have changed. Only processes before 0.4.0 listen, if they
// set NearCacheByKey; without the message they read the old config for up to 30 s. The release after
// 0.4.0 can do without this file.
func (s *Store) announce(ctx context.Context, ids ...string) {
	err := batch.Send(ctx, s.client.Pipelined, func(p redis.Pipeliner) {
		for _, id := range ids {
			p.Publish(ctx, s.space.Invalidation(), "{"+s.space.Config(id)+"}")
		}
	})
	if rediserr.Classify(ctx, err) != rediserr.Denied {
		return
	}
	s.logDenied.Do(func() {
		s.log.InfoContext(ctx, "This user may not publish; processes before 0.4.0 with Options.NearCacheByKey may read old configs for up to 30 s",
			"op", opSet.name, "family", configFamily, "remedy", "give it +publish and the channel "+s.space.Invalidation())
	})
}
