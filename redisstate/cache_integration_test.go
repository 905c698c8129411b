//go:build integration

package redisstate

import (
	"strings"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestCache_returns_no_state_from_before_a_finished_change_on_redis_server(t *testing.T) {
	t.Parallel()
	for name, command := range map[string][]any{
		"no fault":           nil,
		"connections killed": {"client", "kill", "type", "normal", "skipme", "no"},
		"flush":              {"flushall"},
		"server blocked":     {"debug", "sleep", "0.05"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := redistest.Start(t)
			f := fault{losesWrites: name == "flush"}
			if command != nil {
				control := server.Client(t)
				f.inject = func() {
					// "client kill" kills this connection too, so it can return an error.
					if err := control.Do(t.Context(), command...).Err(); err != nil && command[0] != "client" {
						t.Errorf("%v: %v", command, err)
					}
				}
			}
			historyOf(t, server.Client(t), server.Client(t)).run(f)
		})
	}
}

// A replica or a former master may have missed an invalidation.
func TestCache_loads_states_while_Redis_rejects_writes(t *testing.T) {
	t.Parallel()
	host, port, _ := strings.Cut(silentServer(t), ":")
	for name, fault := range map[string][]any{
		"no replicas":          {"config", "set", "min-replicas-to-write", "1"},
		"full and no replicas": {"config", "set", "maxmemory", "1", "min-replicas-to-write", "1"},
		"a replica":            {"replicaof", host, port},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server, r := redistest.Start(t), newRows("a")
			c := r.newCache(t, server.Client(t))
			r.wantRead(t, c, read{version: 1, loadsSoFar: 1})
			must(t, server.ControlClient(t).Do(t.Context(), fault...).Err())
			r.write("a")
			r.wantRead(t, c, read{version: 2, loadsSoFar: 2})
		})
	}
}

// The ACL rules are those of docs/acl.md.
func TestCache_needs_only_the_documented_ACL_rules(t *testing.T) {
	t.Parallel()
	const rules = "on >worker-secret resetkeys ~temporal-redis:* resetchannels -@all " +
		"+ping +get +set +pexpire +del +zadd +zremrangebyscore +zrem +multi +exec +mget +zcount +hset +hgetall +info"
	server := redistest.Start(t, redistest.WithUser("worker", strings.Fields(rules)...))
	historyOf(t, connect(t, Options{URL: server.URLFor("worker", "worker-secret")}).Client()).run(fault{})
	if denied, err := server.ControlClient(t).Do(t.Context(), "acl", "log").Slice(); err != nil || len(denied) > 0 {
		t.Errorf("got denied commands %v, %v; want none", denied, err)
	}
}
