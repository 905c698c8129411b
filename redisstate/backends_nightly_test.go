//go:build integration && nightly

package redisstate_test

import (
	"context"
	"crypto/rand"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/testsuite/contract"
)

// TestContracts_on_every_backend runs the contracts on all supported deployments, kinds of
// connections and ACL users.
func TestContracts_on_every_backend(t *testing.T) {
	t.Parallel()
	plain := redistest.Start(t, redistest.WithUnixSocket(), redistest.WithPassword("p/@:w"), redistest.WithUser("worker", workerRules...),
		redistest.WithUser("state", stateRules...))
	encrypted := redistest.Start(t, redistest.WithTLS())
	mutual := redistest.Start(t, redistest.WithMutualTLS(), redistest.WithPassword("secret"))
	sentinels := redistest.StartSentinel(t, redistest.WithPassword("p/@:w"),
		redistest.WithSentinelPassword("watch"), redistest.WithMutualTLS())
	cluster := redistest.StartCluster(t, redistest.WithPassword("p/@:w"), redistest.WithUser("worker", clusterRules...))
	tlsCluster := redistest.StartCluster(t, redistest.WithTLS())
	for _, sentinel := range sentinels.Sentinels() {
		createUser(t, sentinel, "watcher", sentinelRules...)
	}
	t.Cleanup(func() { // the client does not report what a sentinel denied
		for _, sentinel := range sentinels.Sentinels() {
			denied, err := sentinel.ControlClient(t).Do(context.Background(), "acl", "log").Slice()
			if err != nil || len(denied) > 0 {
				t.Errorf("%s: got denials %v, %v; want none", sentinel.Addr(), denied, err)
			}
		}
	})

	sentinelOptions := redisstate.Options{
		URL: sentinels.URL(), SentinelUsername: "watcher", SentinelPassword: "watcher-secret", TLS: withClientCertificate(sentinels.Certificates()),
	}
	clusterOptions := redisstate.Options{URL: tlsCluster.URL(), TLS: trusting(tlsCluster.Certificates())}
	testAll := func(t *testing.T, o redisstate.Options) {
		testConfigs(t, o)
		testSessions(t, o)
	}
	for name, test := range map[string]struct {
		o     redisstate.Options
		suite func(*testing.T, redisstate.Options)
	}{
		"TCP":                           {redisstate.Options{URL: plain.URL()}, testAll},
		"unix socket":                   {redisstate.Options{URL: plain.UnixURL()}, testAll},
		"TLS":                           {redisstate.Options{URL: encrypted.URL(), TLS: trusting(encrypted.Certificates())}, testAll},
		"mutual TLS":                    {redisstate.Options{URL: mutual.URL(), TLS: withClientCertificate(mutual.Certificates())}, testAll},
		"least-privilege user":          {redisstate.Options{URL: plain.URLFor("worker", "worker-secret")}, testConfigs},
		"least-privilege session user":  {redisstate.Options{URL: plain.URLFor("state", "state-secret")}, testSessions},
		"Sentinel, mutual TLS":          {sentinelOptions, testAll},
		"Cluster, TLS":                  {clusterOptions, testAll},
		"Cluster, least-privilege user": {redisstate.Options{URL: cluster.URLFor("worker", "worker-secret")}, testConfigs},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test.suite(t, test.o)
		})
	}
	t.Run("embedded", func(t *testing.T) {
		t.Parallel()
		// Each case gets a server, since its clock changes all keys.
		contract.ConfigStore(t, func(tb testing.TB) contract.ConfigStoreBackend {
			// Transactions are slow on a busy machine.
			options := redisstate.Options{URL: "embedded://" + rand.Text(), ReadTimeout: time.Minute}
			return contract.ConfigStoreOnRedis(tb, func(tb testing.TB) redis.UniversalClient { return dial(tb, options) })
		})
	})
}

func trusting(c *redistest.Certificates) redisstate.TLSOptions {
	return redisstate.TLSOptions{CAFile: c.CAFile}
}

func withClientCertificate(c *redistest.Certificates) redisstate.TLSOptions {
	return redisstate.TLSOptions{CAFile: c.CAFile, CertFile: c.ClientCertFile, KeyFile: c.ClientKeyFile}
}

// testConfigs runs the contract of ConfigStore.
func testConfigs(t *testing.T, o redisstate.Options) {
	t.Helper()
	connect := sharedClients(t, o)
	contract.ConfigStore(t, func(tb testing.TB) contract.ConfigStoreBackend { return contract.ConfigStoreOnRedis(tb, connect()) })
}

// stateRules are the ACL rules for sessions and counters.
var stateRules = []string{
	"on", ">state-secret", "resetkeys", "~contract:*:session:*", "~contract:*:@counters", "~contract:*:@gauges", "resetchannels", "-@all",
	"+ping", "+hset", "+hget", "+hgetall", "+hdel", "+hincrby", "+hincrbyfloat", "+pexpire", "+pttl", "+del",
	"+multi", "+exec",
	// for the tests, which age, damage and flush keys
	"+scan", "+rpush",
}
