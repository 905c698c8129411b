//go:build integration

package notifier_test

import (
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/testsuite/contract"
)

// Promise: events-in-order
func TestPubSub_on_redis_server(t *testing.T) {
	t.Parallel()
	client := redistest.Shared(t).Client(t)
	contract.PubSub(t, func(tb testing.TB) contract.PubSubBackend { return contract.PubSubOnRedis(tb, client, false) })
}

func TestPubSub_on_a_cluster(t *testing.T) {
	t.Parallel()
	addr := redistest.SharedCluster(t).Nodes()[0].Addr()
	for name, sharded := range map[string]bool{"sharded": true, "not sharded": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			contract.PubSub(t, func(tb testing.TB) contract.PubSubBackend {
				client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{addr}, ContextTimeoutEnabled: true})
				tb.Cleanup(func() { _ = client.Close() })
				return contract.PubSubOnRedis(tb, client, sharded)
			})
		})
	}
}
