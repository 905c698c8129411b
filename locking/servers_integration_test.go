//go:build integration

package locking

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
)

// testTimeout limits each wait of a test.
const testTimeout = 30 * time.Second

var (
	// shortLeases are options for leases that end a second after the last reply of Redis.
	shortLeases = Options{TTL: time.Second, RenewEvery: 200 * time.Millisecond, Wait: testTimeout, Quarantine: noQuarantine}
	// longLeases are options for leases that outlive a test without a renewal.
	longLeases = Options{TTL: 2 * time.Minute, RenewEvery: time.Minute, Wait: testTimeout, Quarantine: noQuarantine}
)

// masterServers are the independent masters of a lock.
type masterServers []*redistest.Server

func startMasters(t *testing.T, number int, opts ...redistest.Option) (all masterServers) {
	t.Helper()
	for range number {
		all = append(all, redistest.Start(t, opts...))
	}
	return all
}

// clients returns the clients of a new process.
func (s masterServers) clients(t *testing.T) (all []redis.UniversalClient) {
	t.Helper()
	for _, master := range s {
		all = append(all, dial(t, master.Addr()))
	}
	return all
}

// open returns the Manager of a new process. It never takes a master for silent, because a busy machine would cost that
// master its vote. Tests of silent or dead masters use openOn.
func (s masterServers) open(t *testing.T, opts Options) *Manager {
	t.Helper()
	m := openOn(t, opts, s.clients(t)...)
	for _, master := range m.masters.(*quorum).masters {
		master.maxSilence = time.Minute
	}
	return m
}

func openOn(t *testing.T, opts Options, clients ...redis.UniversalClient) *Manager {
	t.Helper()
	m, err := NewQuorum(clients, quiet(opts))
	must(t, err)
	closeLater(t, m)
	return m
}

// clientAs returns a client that connects as another user. Its commands fail if the server rejects that user.
func clientAs(t *testing.T, server *redistest.Server, user, password string) *redis.Client {
	t.Helper()
	options := server.Options()
	options.Username, options.Password = user, password
	options.DisableIdentity = true // as with the plugin's clients; Redis 7.2 knows CLIENT SETINFO
	client := redis.NewClient(options)
	t.Cleanup(func() { _ = client.Close() })
	return client
}

// behindProxy returns a client whose connections go through a proxy.
func behindProxy(t *testing.T, server *redistest.Server) (*redis.Client, *faultproxy.Proxy) {
	t.Helper()
	proxy := faultproxy.Start(t, server.Addr())
	return dial(t, proxy.Addr()), proxy
}

// behindProxies returns the clients of a new process, and the proxy of each.
func (s masterServers) behindProxies(t *testing.T) (clients []redis.UniversalClient, proxies []*faultproxy.Proxy) {
	t.Helper()
	for _, master := range s {
		client, proxy := behindProxy(t, master)
		clients = append(clients, client)
		proxies = append(proxies, proxy)
	}
	return clients, proxies
}

// deadPort reserves a port on which nothing listens, until the end of the test.
func deadPort(t *testing.T) int {
	t.Helper()
	port, err := loopback.Port()
	if err != nil {
		t.Error(err) // the goroutines that inject faults must not call Fatal
	}
	t.Cleanup(func() { loopback.Release(port) })
	return port
}

// runCommand runs a command as a user with all permissions.
func runCommand(t *testing.T, server *redistest.Server, command ...any) {
	t.Helper()
	must(t, server.ControlClient(t).Do(t.Context(), command...).Err())
}

// deleteLock deletes the lock of a lease on all masters.
func (s masterServers) deleteLock(t *testing.T, lease *Lease) {
	t.Helper()
	for _, master := range s {
		runCommand(t, master, "del", keysOf(lease.manager.space, lease.resource, lease.permit).lock)
	}
}

// startWaiter acquires a resource in the background, and returns when that call waits. It releases the lease.
func startWaiter(t *testing.T, m *Manager, resource string, opts ...Option) (result <-chan error) {
	t.Helper()
	waits := make(chan struct{})
	once := sync.OnceFunc(func() { close(waits) })
	result = acquireAsync(t.Context(), m, resource, append(opts, WithWaitCallback(func(Waiting) { once() }))...)
	select {
	case <-waits:
	case err := <-result:
		t.Fatalf("got %v without a wait", err)
	}
	return result
}

// onEachDeployment runs a parallel test for each kind of masters. open returns the Manager of a new process.
func onEachDeployment(t *testing.T, test func(t *testing.T, open func() *Manager)) {
	t.Helper()
	onRealServers(t, test)
	t.Run("miniredis", func(t *testing.T) {
		t.Parallel()
		server := miniredis.RunT(t)
		test(t, func() *Manager { return openOn(t, longLeases, dial(t, server.Addr())) })
	})
}

// onRealServers is onEachDeployment without miniredis, which serves blocked connections in no order.
func onRealServers(t *testing.T, test func(t *testing.T, open func() *Manager)) {
	t.Helper()
	t.Parallel()
	for _, masters := range []int{1, 3, 5} {
		t.Run(fmt.Sprint(masters, " masters"), func(t *testing.T) {
			t.Parallel()
			s := startMasters(t, masters)
			test(t, func() *Manager { return s.open(t, longLeases) })
		})
	}
	t.Run("Cluster", func(t *testing.T) {
		t.Parallel()
		addr := redistest.SharedCluster(t).Nodes()[0].Addr()
		opts := longLeases
		opts.Namespace = newToken()
		test(t, func() *Manager {
			client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{addr}, ContextTimeoutEnabled: true, MaxRetries: -1})
			t.Cleanup(func() { _ = client.Close() })
			return openOn(t, opts, client)
		})
	})
}

// firstWaiting returns what an Acquire of "r" is told when it begins to wait, and cancels it then.
func firstWaiting(t *testing.T, m *Manager, opts ...Option) (told Waiting) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	callback := WithWaitCallback(func(w Waiting) {
		told = w
		cancel()
	})
	wantErr(t, <-acquireAsync(ctx, m, "r", append(opts, callback)...), context.Canceled)
	return told
}

// countRoundTrips counts the round trips of a client from now on, except those that start with INFO or a command of except.
func countRoundTrips(client redis.UniversalClient, except ...string) *atomic.Int64 {
	trips := new(atomic.Int64)
	client.AddHook(redistest.Hook(func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
		if name := cmds[0].Name(); name != "info" && !slices.Contains(except, name) {
			trips.Add(1)
		}
		return send(ctx, cmds)
	}))
	return trips
}

// locksOn returns the keys of all locks and permits on a server.
func locksOn(t *testing.T, server *redis.Client) (found []string) {
	t.Helper()
	for _, pattern := range []string{"*:lock:*", "*:limit:*"} {
		keys, err := server.Keys(t.Context(), pattern).Result()
		must(t, err)
		found = append(found, keys...)
	}
	return found
}

// awaitNoLocks returns when a server has no locks and no permits.
func awaitNoLocks(t *testing.T, server *redistest.Server) {
	t.Helper()
	control := server.ControlClient(t)
	testinfra.Eventually(t, "the master has no lock", func() bool { return len(locksOn(t, control)) == 0 })
}
