//go:build integration

package locking_test

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/testsuite/contract"
)

func TestContract_on_a_server(t *testing.T) {
	t.Parallel()
	contract.LockManager(t, func(tb testing.TB) contract.LockManagerBackend {
		server := redistest.Start(tb)
		backend := backendOn(func(tb testing.TB) []redis.UniversalClient { return []redis.UniversalClient{server.Client(tb)} })
		backend.Flush = func(tb testing.TB) {
			if err := server.ControlClient(tb).FlushAll(context.Background()).Err(); err != nil {
				tb.Fatal(err)
			}
		}
		return backend
	})
}

// A Cluster rejects commands whose keys do not share a slot.
func TestContract_on_a_Cluster(t *testing.T) {
	t.Parallel()
	addr := redistest.SharedCluster(t).Nodes()[0].Addr()
	contract.LockManager(t, func(testing.TB) contract.LockManagerBackend {
		return backendOn(func(tb testing.TB) []redis.UniversalClient {
			client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{addr}, ContextTimeoutEnabled: true, MaxRetries: -1})
			tb.Cleanup(func() { _ = client.Close() })
			return []redis.UniversalClient{client}
		})
	})
}

func TestContract_on_several_masters(t *testing.T) {
	t.Parallel()
	for _, number := range []int{3, 5} {
		t.Run(fmt.Sprint(number), func(t *testing.T) {
			t.Parallel()
			var masters []*redistest.Server
			for range number {
				masters = append(masters, redistest.Start(t))
			}
			contract.LockManager(t, func(testing.TB) contract.LockManagerBackend {
				backend := backendOn(func(tb testing.TB) (clients []redis.UniversalClient) {
					for _, master := range masters {
						clients = append(clients, master.Client(tb))
					}
					return clients
				})
				backend.MayMissFollowers = true
				return backend
			})
		})
	}
}

var backends atomic.Int64

// backendOn returns a backend with its own namespace.
func backendOn(connect func(testing.TB) []redis.UniversalClient) contract.LockManagerBackend {
	namespace := fmt.Sprint("contract-", backends.Add(1))
	return contract.LockManagerBackend{Open: func(tb testing.TB, opts locking.Options) locking.LockManager {
		tb.Helper()
		opts.Namespace, opts.Quarantine = namespace, -1
		opts.Registerer = prometheus.NewRegistry()
		opts.Logger = slog.New(slog.DiscardHandler)
		m, err := locking.NewQuorum(connect(tb), opts)
		if err != nil {
			tb.Fatal(err)
		}
		tb.Cleanup(func() {
			if err := m.Close(context.Background()); err != nil {
				tb.Error(err)
			}
		})
		return m
	}}
}
