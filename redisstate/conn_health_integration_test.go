//go:build integration

package redisstate_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
	"github.com/compozy/temporal-redis/redisstate"
)

const (
	// recovery bounds the time from Redis answering again until it is reported as up. It usually
	// takes a quarter of a second.
	recovery = time.Second
	// discovery bounds the time from a fault until Redis is reported as down.
	discovery = 6 * time.Second
)

// watch returns a connection whose health is watched and up.
func watch(t *testing.T, o redisstate.Options) (*redisstate.Conn, *telemetrytest.Log) {
	t.Helper()
	o.Name = "configs"
	conn, log := newConn(t, o)
	conn.Health().Start()
	await(t, conn, redisstate.HealthUp, anyReason, discovery)
	return conn, log
}

// anyReason lets await accept a state with any reason.
const anyReason = ""

// await waits for a state with a reason. It returns how long that took.
func await(t *testing.T, conn *redisstate.Conn, want redisstate.HealthState, reason string, within time.Duration) time.Duration {
	t.Helper()
	stopwatch := testinfra.StartStopwatch(t)
	again := time.NewTicker(5 * time.Millisecond) // a new reason does not signal a change
	defer again.Stop()
	for {
		s := conn.Health().Status()
		if s.State == want && (reason == anyReason || s.Reason == reason) {
			return stopwatch.Elapsed()
		}
		if stopwatch.Elapsed() > within {
			t.Fatalf("got %v (%s) after %v; want %v (%s)", s.State, s.Reason, within, want, reason)
		}
		<-again.C
	}
}

// traffic sends commands until the returned function is called.
func traffic(t *testing.T, conn *redisstate.Conn, callers int) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	for range callers {
		all.Go(func() {
			pause := time.NewTicker(2 * time.Millisecond)
			defer pause.Stop()
			for ctx.Err() == nil {
				_ = conn.Client().Get(ctx, "temporal-redis:k").Err()
				<-pause.C
			}
		})
	}
	testinfra.Eventually(t, "the pool is full", func() bool {
		return conn.Client().PoolStats().TotalConns >= uint32(min(callers, redisstate.DefaultPoolSize))
	})
	return func() {
		cancel()
		all.Wait()
	}
}

// Promise: recovery-noticed
func TestHealth_reports_an_outage_and_its_end(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		begin     func(*redistest.Server, *faultproxy.Proxy) error
		end       func(*testing.T, *redistest.Server, *faultproxy.Proxy) error
		reason    string
		lostProbe time.Duration // timeout of a probe whose reply is lost
	}{
		"kill -9 and restart": {
			begin: func(s *redistest.Server, _ *faultproxy.Proxy) error {
				s.Kill()
				return nil
			},
			end:    func(t *testing.T, s *redistest.Server, _ *faultproxy.Proxy) error { return s.Restart(t.Context()) },
			reason: "connection",
		},
		"SIGSTOP and SIGCONT": {
			begin:  func(s *redistest.Server, _ *faultproxy.Proxy) error { return s.Pause() },
			end:    func(_ *testing.T, s *redistest.Server, _ *faultproxy.Proxy) error { return s.Resume() },
			reason: "timeout",
		},
		"black hole": {
			begin: func(_ *redistest.Server, p *faultproxy.Proxy) error {
				p.BlackHole(faultproxy.Both)
				return nil
			},
			end: func(_ *testing.T, _ *redistest.Server, p *faultproxy.Proxy) error {
				p.Heal()
				return nil
			},
			reason: "timeout", lostProbe: time.Second,
		},
	} {
		for kind, callers := range map[string]int{"idle": 0, "full pool": 100} {
			t.Run(name+", "+kind, func(t *testing.T) {
				t.Parallel()
				server := redistest.Start(t)
				proxy := faultproxy.Start(t, server.Addr())
				conn, log := watch(t, redisstate.Options{URL: "redis://" + proxy.Addr()})
				stop := traffic(t, conn, callers)
				defer stop()
				must(t, test.begin(server, proxy))
				untilDown := await(t, conn, redisstate.HealthDown, test.reason, discovery)
				must(t, test.end(t, server, proxy))
				untilUp := await(t, conn, redisstate.HealthUp, anyReason, recovery+test.lostProbe)
				began := time.Now()
				for time.Since(began) < recovery { // commands succeed immediately
					if err := conn.Client().Get(t.Context(), "temporal-redis:k").Err(); errors.Is(err, redis.Nil) {
						break
					}
				}
				t.Logf("down after %v, up after %v, first successful command after another %v", untilDown, untilUp, time.Since(began))
				stop()
				awaitLog(log, "Redis is back")
				if text := log.String(); strings.Count(text, "op=health") != 2 || strings.Contains(text, "level=ERROR") {
					t.Errorf("got the log %s; want two lines about health and no error", text)
				}
			})
		}
	}
}

func TestHealth_is_down_while_Redis_rejects_writes(t *testing.T) {
	t.Parallel()
	set := func(name, value string) func(context.Context, *redis.Client) error {
		return func(ctx context.Context, c *redis.Client) error { return c.ConfigSet(ctx, name, value).Err() }
	}
	for reason, test := range map[string]struct {
		begin, end func(context.Context, *redis.Client) error
	}{
		"oom":        {begin: set("maxmemory", "1"), end: set("maxmemory", "0")},
		"noreplicas": {begin: set("min-replicas-to-write", "1"), end: set("min-replicas-to-write", "0")},
		"readonly": {
			begin: func(ctx context.Context, c *redis.Client) error {
				host, port, _ := strings.Cut(c.Options().Addr, ":")
				return c.Do(ctx, "replicaof", host, port).Err() // a replica of itself, which never syncs
			},
			end: func(ctx context.Context, c *redis.Client) error { return c.Do(ctx, "replicaof", "no", "one").Err() },
		},
	} {
		t.Run(reason, func(t *testing.T) {
			t.Parallel()
			server := redistest.Start(t)
			conn, _ := watch(t, redisstate.Options{URL: server.URL()})
			control := server.ControlClient(t)
			must(t, test.begin(t.Context(), control))
			if err := conn.Check(t.Context()); err != nil { // PING does not notice that writes fail
				t.Errorf("PING: got %v; want nil", err)
			}
			untilDown := await(t, conn, redisstate.HealthDown, reason, discovery)
			must(t, test.end(t.Context(), control))
			untilUp := await(t, conn, redisstate.HealthUp, anyReason, recovery)
			t.Logf("down after %v, up after %v", untilDown, untilUp)
		})
	}
}

func TestHealth_needs_only_the_documented_ACL_rules(t *testing.T) {
	t.Parallel()
	// From docs/acl.md.
	for name, rules := range map[string]string{
		"a worker": "resetkeys ~temporal-redis:* resetchannels &workflow:* &temporal-redis:* +@all -@admin -@dangerous +info",
		"a lock master's user": "resetkeys ~temporal-redis:* resetchannels -@all +ping +info +time " +
			"+eval +set +get +del +pexpire +expire +zadd +zincrby +bzpopmin +client|setname",
		"a saver": "resetkeys ~temporal-redis:* resetchannels -@all +ping +get +getrange +set +pexpire +pttl +exists +del " +
			"+zadd +zrem +zscan +zrangebyscore +zremrangebyscore +scan +multi +exec +watch +unwatch",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := redistest.Start(t, redistest.WithUser("u", append([]string{"on", ">pw"}, strings.Fields(rules)...)...))
			_, log := watch(t, redisstate.Options{URL: server.URLFor("u", "pw"), Namespace: "temporal-redis:default"})
			if n := server.ControlClient(t).Exists(t.Context(), "temporal-redis:default:@health:{0}").Val(); n != 1 {
				t.Error("the probe wrote no key")
			}
			if text := log.String(); text != "" {
				t.Errorf("got the log %s; want none", text)
			}
		})
	}
}

// awaitLog waits for a line in the log, which is written after the state changes.
func awaitLog(log *telemetrytest.Log, line string) {
	began := time.Now()
	for !strings.Contains(log.String(), line) && time.Since(began) < discovery {
		<-time.After(time.Millisecond)
	}
}

// Unlike the plugin's clients, a program's own client reads CLUSTER SHARDS, in which Redis 7.0 still has the dead master.
func TestOwn_Cluster_client_is_healthy_and_scans_after_a_failover(t *testing.T) {
	t.Parallel()
	ctx, deployment := t.Context(), redistest.StartCluster(t)
	options := &redis.ClusterOptions{ContextTimeoutEnabled: true}
	for _, node := range deployment.Nodes() {
		options.Addrs = append(options.Addrs, node.Addr())
	}
	client := redis.NewClusterClient(options)
	t.Cleanup(func() { _ = client.Close() })
	store := newStore(t, client)
	_, err := store.Set(ctx, redisstate.Entry{ID: "a", Value: 1})
	must(t, err)
	must(t, deployment.Settle(ctx))
	_, _, err = deployment.KillMaster(ctx, 0)
	must(t, err)

	conn, _ := newConn(t, redisstate.Options{Client: client})
	conn.Health().Start()
	testinfra.Eventually(t, "Redis is up", func() bool { return conn.Health().Status().State == redisstate.HealthUp })
	testinfra.Eventually(t, "a scan finds the config", func() bool {
		count, err := store.Count(ctx, redisstate.Scope{})
		return err == nil && count == 1
	})
}
