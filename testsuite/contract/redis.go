package contract

import (
	"context"
	"io"
	"testing"
	"time"
	"uuid"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/slotmap"
	"github.com/compozy/temporal-redis/internal/testinfra"
)

// redisKeys reads and changes the keys of one namespace directly, without package redisstate.
type redisKeys struct {
	client    redis.UniversalClient
	namespace string
}

// newRedisKeys returns a new namespace, since other tests may use the same Redis.
func newRedisKeys(tb testing.TB, client redis.UniversalClient) redisKeys {
	prefix := "contract"
	if chosen, ok := tb.(testinfra.WithKeyPrefix); ok {
		prefix = chosen.Prefix
	}
	return redisKeys{client: client, namespace: prefix + ":" + uuid.New().String()}
}

// closeAtEnd closes c at the end of the test.
func closeAtEnd(tb testing.TB, c io.Closer) {
	tb.Helper()
	tb.Cleanup(func() {
		if err := c.Close(); err != nil {
			tb.Error(err)
		}
	})
}

// forEachKey calls do for every key of the namespace.
func (r redisKeys) forEachKey(tb testing.TB, do func(ctx context.Context, key string) error) {
	tb.Helper()
	const keysPerReply = 1000
	scan := func(ctx context.Context, server redis.Cmdable) error {
		keys := server.Scan(ctx, 0, r.namespace+":*", keysPerReply).Iterator()
		for key := range keys.Vals(ctx) {
			if err := do(ctx, key); err != nil {
				return err
			}
		}
		return keys.Err()
	}

	cluster, isCluster := r.client.(*redis.ClusterClient)
	if !isCluster {
		must(tb, scan(tb.Context(), r.client))
		return
	}
	err := slotmap.ForEachMaster(tb.Context(), cluster, func(ctx context.Context, server *redis.Client) error { return scan(ctx, server) })
	must(tb, err)
}

// pass subtracts d from the TTL of all keys, so that no test has to wait.
func (r redisKeys) pass(tb testing.TB, d time.Duration) {
	tb.Helper()
	r.forEachKey(tb, func(ctx context.Context, key string) error {
		left, err := r.client.PTTL(ctx, key).Result()
		switch {
		case err != nil:
			return err
		case left == -1: // the reply for a key without a TTL
			tb.Errorf("the key %s never expires", key)
			return nil
		case left <= d:
			return r.client.Del(ctx, key).Err()
		}
		return r.client.PExpire(ctx, key, left-d).Err()
	})
}

func (r redisKeys) flush(tb testing.TB) {
	tb.Helper()
	r.forEachKey(tb, func(ctx context.Context, key string) error { return r.client.Del(ctx, key).Err() })
}
