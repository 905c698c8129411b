package locking

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
)

func TestWaits_and_renewals_reach_a_Cluster_whose_nodes_were_replaced(t *testing.T) {
	t.Parallel()
	node := mini.Start(t)
	client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{node.Addr()}, NewClient: redisdial.NewClient})
	t.Cleanup(func() { _ = client.Close() })
	m := newMaster(client, newQuarantine(Options{Quarantine: noQuarantine}, 1), nil, &background{closing: t.Context()})
	for range 2 { // before and after the first use
		node = mini.ReplaceNode(t, node, client)
		_, err := node.ZAdd("ns:{r}:queue", 0, wakeUpMember(noPermit))
		must(t, err)
		_, err = m.pop(t.Context(), waiter{keys: lockKeys{queue: "ns:{r}:queue"}}, time.Minute)
		must(t, err)

		m.renewer.failedAt.Store(new(time.Now().Add(time.Hour)))
		must(t, m.renewer.send(t.Context(), "key", time.Now().Add(time.Minute), func(ctx context.Context, spare redis.UniversalClient) error {
			return wrap("renew", spare.Set(ctx, "key", "", 0).Err())
		}))
	}
}

func TestWaits_and_renewals_dial_through_the_hooks_of_a_Clusters_nodes(t *testing.T) {
	t.Parallel()
	var hooked, wrapped atomic.Int64
	node := mini.Start(t)
	client := redis.NewClusterClient(&redis.ClusterOptions{
		ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) {
			return []redis.ClusterSlot{{End: 16383, Nodes: []redis.ClusterNode{{Addr: node.Addr()}}}}, nil
		},
		Dialer: new(net.Dialer).DialContext,
		NewClient: func(o *redis.Options) *redis.Client {
			o.Dialer = dialHook(func(net.Conn, error) { wrapped.Add(1) }).DialHook(o.Dialer)
			server := redis.NewClient(o)
			server.AddHook(dialHook(func(net.Conn, error) { hooked.Add(1) }))
			return server
		},
	})
	t.Cleanup(func() { _ = client.Close() })
	m := newMaster(client, newQuarantine(Options{Quarantine: noQuarantine}, 1), nil, &background{closing: t.Context()})
	for _, clients := range []*redisdial.PerServer{m.waiting, m.renewer.spare} {
		server, err := clients.For(t.Context(), "key")
		must(t, err)
		must(t, server.Ping(t.Context()).Err())
	}
	if hooked.Load() != 2 || wrapped.Load() != 2 {
		t.Errorf("got %d calls of the hook and %d of the dialer; want 2 of each", hooked.Load(), wrapped.Load())
	}
}

func TestRenewal_that_fails_makes_a_Cluster_client_look_for_a_new_master(t *testing.T) {
	t.Parallel()
	var hasLoaded atomic.Bool
	client := redis.NewClusterClient(&redis.ClusterOptions{ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) {
		hasLoaded.Store(true)
		return nil, errOutage
	}})
	t.Cleanup(func() { _ = client.Close() })
	fail := func(context.Context, redis.UniversalClient) error { return errOutage }
	wantErr(t, newRenewer(client).send(t.Context(), "key", time.Now(), fail), errOutage)
	testinfra.Eventually(t, "the client loads the slot map", hasLoaded.Load)
}
