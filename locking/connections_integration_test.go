//go:build integration

package locking

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
)

// The clients are an application's own, whose pools hand out one dead connection after the other.
//
// Promise: lease-survives-dead-connection
func TestLease_outlives_the_connections_of_its_pool(t *testing.T) {
	t.Parallel()
	// The test counts renewals instead of racing against a TTL. A lease with the default TTL has time for five renewals
	// that time out, which cannot use up such a pool.
	const poolSize, maxRenewals = 64, 5
	faults := map[string]func(*faultproxy.Proxy){
		"closed": (*faultproxy.Proxy).Reset,
		"silent": func(p *faultproxy.Proxy) { p.BlackHolePresent(faultproxy.Both) },
	}
	for name, kill := range faults {
		for _, masters := range []int{1, 3} {
			t.Run(fmt.Sprint(name, " on ", masters), func(t *testing.T) {
				t.Parallel()
				var clients []redis.UniversalClient
				var balancers []*faultproxy.Proxy
				for _, server := range startMasters(t, masters, redistest.WithTLS()) {
					balancer := faultproxy.Start(t, server.Addr())
					o := server.Options()
					o.Addr, o.PoolSize, o.PipelinePoolSize, o.MaxRetries, o.ContextTimeoutEnabled = balancer.Addr(), poolSize, -1, -1, true
					client := redis.NewClient(o)
					t.Cleanup(func() { _ = client.Close() })
					fillPool(t, client)
					clients, balancers = append(clients, client), append(balancers, balancer)
				}
				m := openOn(t, longLeases, clients...)
				insideHold, err := m.holds().Check(t.Context(), aClaim, keep(t, m, aClaim))
				must(t, err)
				leases := []*Lease{acquire(t, m, "lock"), acquire(t, m, "limit", WithPlaces(2)), insideHold}
				awaitAllMasters(t, m, len(leases)) // Acquire returns after a majority, and the fault would swallow the last grant

				for _, balancer := range balancers {
					kill(balancer)
					defer balancer.Reset() // so that the releases do not hang
				}
				for _, lease := range leases {
					err := lease.Renew(t.Context())
					for renewals := 1; err != nil && renewals < maxRenewals; renewals++ {
						err = lease.Renew(t.Context())
					}
					must(t, err)
				}
			})
		}
	}
}

// A hook may send commands elsewhere than the client's options say.
func TestLease_survives_a_failed_renewal_if_a_client_hook_routes_commands_to_another_server(t *testing.T) {
	t.Parallel()
	servers := startMasters(t, 2)
	client, routedTo := dial(t, servers[0].Addr()), dial(t, servers[1].Addr())
	link := addLink(routedTo)
	client.AddHook(redistest.Hook(func(ctx context.Context, cmds []redis.Cmder, _ redis.ProcessPipelineHook) error {
		pipe := routedTo.Pipeline()
		for _, cmd := range cmds {
			_ = pipe.Process(ctx, cmd)
		}
		_, err := pipe.Exec(ctx)
		return err
	}))
	lease := acquire(t, openOn(t, longLeases, client), "lock")

	link.set(unreachable)
	if lease.Renew(t.Context()) == nil {
		t.Fatal("got no error from an unreachable master")
	}
	link.set(healthy)
	must(t, lease.Renew(t.Context()))
}

// fillPool opens as many connections as the pool holds, and leaves them idle.
func fillPool(t *testing.T, client *redis.Client) {
	t.Helper()
	for range client.Options().PoolSize {
		conn := client.Conn()
		defer func() { _ = conn.Close() }()
		must(t, conn.Ping(t.Context()).Err())
	}
}

func TestWaiters_take_at_most_twice_the_connections_of_the_pool(t *testing.T) {
	t.Parallel()
	const poolSize, locks = 2, 20
	s := startMasters(t, 1, redistest.WithUser("small", "on", ">pw", "~*", "+@all"))
	client := redis.NewClient(&redis.Options{Addr: s[0].Addr(), Username: "small", Password: "pw", PoolSize: poolSize, PipelinePoolSize: -1})
	t.Cleanup(func() { _ = client.Close() })
	holder, waiter := s.open(t, longLeases), openOn(t, longLeases, client)
	granted := make(map[*Lease]<-chan error)
	for i := range locks {
		lease := acquire(t, holder, fmt.Sprint(i))
		granted[lease] = startWaiter(t, waiter, fmt.Sprint(i))
	}
	if n := strings.Count(s[0].ControlClient(t).ClientList(t.Context()).Val(), "user=small"); n == 0 || n > 3*poolSize {
		t.Errorf("got %d connections; want up to %d for requests, and twice as many for waits", n, poolSize)
	}
	for lease := range granted {
		release(t, lease)
	}
	for _, ended := range granted {
		must(t, <-ended)
	}
}
