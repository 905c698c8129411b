//go:build integration

package redisstate_test

import (
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
)

// newConn connects to Redis without checking that it responds. It also returns the log.
func newConn(tb testing.TB, o redisstate.Options) (*redisstate.Conn, *telemetrytest.Log) {
	tb.Helper()
	log := new(telemetrytest.Log)
	o.Registerer, o.Logger = prometheus.NewRegistry(), slog.New(slog.NewTextHandler(log, nil))
	o.SlowThreshold = -1
	conn, err := redisstate.Connect(tb.Context(), o)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := conn.Close(); err != nil {
			tb.Error(err)
		}
	})
	return conn, log
}

// dial returns the client of a connection that was checked.
func dial(tb testing.TB, o redisstate.Options) redis.UniversalClient {
	tb.Helper()
	conn, _ := newConn(tb, o)
	if err := conn.Check(tb.Context()); err != nil {
		tb.Fatal(err)
	}
	return conn.Client()
}

func newStore(t *testing.T, client redis.UniversalClient) *redisstate.Store {
	t.Helper()
	store, err := redisstate.NewStore(client, redisstate.Options{Registerer: prometheus.NewRegistry()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	return store
}

// sharedClients creates three clients, which all tests below t share. Connections are slow with the
// race detector, and there are hundreds of tests.
func sharedClients(t *testing.T, o redisstate.Options) func() func(testing.TB) redis.UniversalClient {
	t.Helper()
	clients := []redis.UniversalClient{dial(t, o), dial(t, o), dial(t, o)}
	return func() func(testing.TB) redis.UniversalClient {
		var next atomic.Uint32
		return func(testing.TB) redis.UniversalClient { return clients[int(next.Add(1))%len(clients)] }
	}
}

// workerRules are the ACL rules for configs and metadata.
var workerRules = []string{
	"on", ">worker-secret", "resetkeys", "~contract:*:config:*", "~contract:*:index:*", "~contract:*:metadata:*", "resetchannels", "-@all",
	"+ping", "+get", "+getrange", "+set", "+pexpire", "+pttl", "+exists", "+del", "+scan",
	"+zadd", "+zrem", "+zscan", "+zrangebyscore", "+zremrangebyscore",
	"+multi", "+exec", "+watch", "+unwatch",
	// for the tests, which age, damage and flush keys
	"+rpush",
}

// clusterRules are the ACL rules on Cluster. The client also asks for the slots and for the keys of
// commands.
var clusterRules = append(slices.Clone(workerRules), "+cluster|slots", "+command")

// sentinelRules are the ACL rules for sentinels in docs/acl.md.
var sentinelRules = []string{
	"on", ">watcher-secret", "resetchannels", "&+switch-master", "&+slave-reconf-done", "-@all",
	"+sentinel|get-master-addr-by-name", "+sentinel|sentinels", "+sentinel|master", "+subscribe", "+ping",
}

// createUser creates an ACL user on a running server.
func createUser(t *testing.T, server *redistest.Server, user string, rules ...string) {
	t.Helper()
	command := []any{"acl", "setuser", user}
	for _, rule := range rules {
		command = append(command, rule)
	}
	if err := server.ControlClient(t).Do(t.Context(), command...).Err(); err != nil {
		t.Fatal(err)
	}
}

var must = testinfra.Must
