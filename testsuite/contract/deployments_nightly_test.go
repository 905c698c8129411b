//go:build integration && nightly

package contract_test

import (
	"log/slog"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/testsuite/contract"
)

// lockAndEventRules are the ACL rules for workers with locks and events in docs/acl.md.
var lockAndEventRules = []string{
	"on", ">pw", "resetkeys", "~contract:*", "resetchannels", "&contract:*",
	"+@all", "-@admin", "-@dangerous", "+info",
}

// The packages locking and notifier test Clusters.
func TestLocks_and_events_with_Sentinel_and_ACLs(t *testing.T) {
	t.Parallel()
	for name, url := range map[string]string{
		"Sentinel":           redistest.StartSentinel(t).URL(),
		"a user with an ACL": redistest.Start(t, redistest.WithUser("worker", lockAndEventRules...)).URLFor("worker", "pw"),
	} {
		connect := func(tb testing.TB) redis.UniversalClient {
			tb.Helper()
			conn, err := redisstate.Connect(tb.Context(), redisstate.Options{
				URL: url, Registerer: prometheus.NewRegistry(), Logger: slog.New(slog.DiscardHandler),
			})
			if err != nil {
				tb.Fatal(err)
			}
			tb.Cleanup(func() { _ = conn.Close() })
			return conn.Client()
		}
		t.Run(name+", locks", func(t *testing.T) {
			t.Parallel()
			contract.LockManager(t, func(tb testing.TB) contract.LockManagerBackend { return contract.LockManagerOnRedis(tb, connect) })
		})
		t.Run(name+", events", func(t *testing.T) {
			t.Parallel()
			const sharded = false
			contract.PubSub(t, func(tb testing.TB) contract.PubSubBackend { return contract.PubSubOnRedis(tb, connect(tb), sharded) })
		})
	}
}
