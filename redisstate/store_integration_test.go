//go:build integration

package redisstate_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/testsuite/contract"
)

// These two deployments differ most, so they run all cases of the contract. `make nightly` runs
// them on the other deployments.
func TestConfigStore_on_redis_server_and_on_a_Cluster(t *testing.T) {
	t.Parallel()
	on := func(url string) func(testing.TB) contract.ConfigStoreBackend {
		connect := sharedClients(t, redisstate.Options{URL: url})
		return func(tb testing.TB) contract.ConfigStoreBackend { return contract.ConfigStoreOnRedis(tb, connect()) }
	}
	t.Run("redis-server", func(t *testing.T) { contract.ConfigStore(t, on(redistest.Shared(t).URL())) })
	t.Run("Cluster", func(t *testing.T) { contract.ConfigStore(t, on(redistest.SharedCluster(t).URL())) })
}

// docs/acl.md lists these two commands as optional.
func TestACL_rules_need_more_for_a_database_or_a_client_name(t *testing.T) {
	t.Parallel()
	more := append(slices.Clone(workerRules), "+select", "+client|setname")
	server := redistest.Start(t, redistest.WithUser("worker", workerRules...), redistest.WithUser("more", more...))
	for suffix, command := range map[string]string{"/1": "'select'", "/0?client_name=saver": "'client|setname'"} {
		checkAs := func(user string) error {
			url := strings.TrimSuffix(server.URLFor(user, "worker-secret"), "/0") + suffix
			conn, _ := newConn(t, redisstate.Options{URL: url})
			return conn.Check(t.Context())
		}
		wantRemedy(t, checkAs("worker"), redisstate.ErrDenied, command)
		if err := checkAs("more"); err != nil {
			t.Errorf("%s with the longer rule: got %v; want nil", suffix, err)
		}
	}
}

// Commands that free memory or extend TTLs work even if Redis has no memory left.
func TestStore_rejects_only_saves_while_Redis_is_full(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	client := dial(t, redisstate.Options{URL: server.URL()})
	store := newStore(t, client)
	refs, err := store.Set(t.Context(),
		redisstate.Entry{ID: "a", Workflow: "w", Value: 1, TTL: time.Hour}, redisstate.Entry{ID: "b", Workflow: "w", Value: 1, TTL: time.Hour})
	must(t, err)
	must(t, client.ConfigSet(t.Context(), "maxmemory", "1").Err())
	_, err = store.Set(t.Context(), redisstate.Entry{ID: "e", Workflow: "w", Value: 1}, redisstate.Entry{ID: "a", Workflow: "w", Value: 2})
	if !errors.Is(err, redisstate.ErrUnavailable) {
		t.Fatalf("Set: got %v; want ErrUnavailable", err)
	}
	config, err := newStore(t, client).Get(t.Context(), redisstate.ID("a"))
	if err != nil || string(config.JSON()) != "1" {
		t.Errorf("old config: got %s, %v; want 1", config.JSON(), err)
	}
	if n, err := store.Count(t.Context(), redisstate.Scope{}); n != 2 || err != nil {
		t.Errorf("Count: got %d, %v; want 2", n, err)
	}
	if n, err := store.ExtendWorkflow(t.Context(), "w", 20*time.Hour); n != 2 || err != nil {
		t.Errorf("ExtendWorkflow: got %d, %v; want 2", n, err)
	}
	for _, name := range []string{"config:a", "index:w"} {
		if left := client.PTTL(t.Context(), "temporal-redis:"+name).Val(); left < 19*time.Hour {
			t.Errorf("%s: got TTL %v; want about 20h", name, left)
		}
	}
	if n, err := store.Delete(t.Context(), refs[1].Key()); n != 1 || err != nil {
		t.Errorf("Delete: got %d, %v; want 1", n, err)
	}
	if n, err := store.DeleteWorkflow(t.Context(), "w"); n != 1 || err != nil {
		t.Errorf("DeleteWorkflow: got %d, %v; want 1", n, err)
	}
	if n := client.Exists(t.Context(), "temporal-redis:config:a", "temporal-redis:config:b").Val(); n != 0 {
		t.Errorf("got %d keys after the deletion; want 0", n)
	}
}

// testSessions runs the contracts of sessions and counters.
func testSessions(t *testing.T, o redisstate.Options) {
	t.Helper()
	connect := sharedClients(t, o)
	contract.Sessions(t, func(tb testing.TB) contract.SessionsBackend { return contract.SessionsOnRedis(tb, connect()) })
	contract.Counters(t, func(tb testing.TB) contract.CountersBackend { return contract.CountersOnRedis(tb, connect()) })
}

func TestSessions_and_Counters_on_redis_server(t *testing.T) {
	t.Parallel()
	testSessions(t, redisstate.Options{URL: redistest.Shared(t).URL()})
}
