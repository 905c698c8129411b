//go:build integration && nightly

package redisstate

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"pgregory.net/rapid"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestStore_behaves_like_a_map_on_redis_server(t *testing.T) {
	t.Parallel()
	for name, format := range storedFormats(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			client := redistest.Start(t).Client(t)
			rapid.Check(t, func(t *rapid.T) {
				ctx := context.Background()
				if err := client.FlushAll(ctx).Err(); err != nil {
					t.Fatal(err)
				}
				checkModel(t, client, format, func(d time.Duration) error { return age(ctx, client, d) })
			})
		})
	}
}

// age simulates passing time on a real server: it reduces the TTLs of all keys.
func age(ctx context.Context, client *redis.Client, d time.Duration) error {
	keys := client.Scan(ctx, 0, "*", 1000).Iterator()
	for key := range keys.Vals(ctx) {
		remaining, err := client.PTTL(ctx, key).Result()
		switch {
		case err != nil:
			return err
		case remaining < 0:
			return fmt.Errorf("%s never expires", key)
		case remaining <= d:
			err = client.Del(ctx, key).Err()
		default:
			err = client.PExpire(ctx, key, remaining-d).Err()
		}
		if err != nil {
			return err
		}
	}
	return keys.Err()
}
