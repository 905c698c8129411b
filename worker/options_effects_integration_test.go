//go:build integration

package worker_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"
	"uuid"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/bridge/private"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// A subscriber on the wrong kind of channel still gets each event from the log, but late. So this test looks at the channel.
func TestShardedEvents_reaches_the_publisher_and_the_subscriber(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	o := testOptions()
	o.Redis.URL, o.ShardedEvents = redistest.SharedCluster(t).URL(), true
	o.Redis.Namespace, o.ChannelPrefix = uuid.New().String(), uuid.New().String()
	plugin := newPlugin(t, o)
	client, _, err := plugin.Redis(ctx)
	testinfra.Must(t, err)
	channel := opened(t, plugin.Publisher).Channel("a")
	master, err := client.(*redis.ClusterClient).MasterForKey(ctx, channel)
	testinfra.Must(t, err)

	_, err = opened(t, plugin.Subscriber).Subscribe(ctx, "a")
	testinfra.Must(t, err)
	if got, err := master.PubSubShardNumSub(ctx, channel).Result(); got[channel] != 1 {
		t.Fatalf("got the sharded subscribers %v, %v; want one", got, err)
	}

	listener := master.SSubscribe(ctx, channel)
	defer listener.Close()
	_, err = listener.Receive(ctx)
	testinfra.Must(t, err)
	testinfra.Must(t, writers["event"](t, plugin))
	if _, err := listener.ReceiveMessage(ctx); err != nil {
		t.Errorf("got %v; want a sharded message", err)
	}
}

func TestLockQuarantine_and_MaxMemory_apply_to_a_real_server(t *testing.T) {
	t.Parallel()
	o := optionsFor(redistest.Shared(t).Addr())
	o.Redis.Namespace = uuid.New().String()
	o.LockQuarantine, o.Redis.MaxMemory = 1000*time.Hour, 70<<30
	plugin := newPlugin(t, o)
	if left, err := opened(t, plugin.Locks).GrantsIn(t.Context()); err != nil || len(left) != 1 || left[0] < 900*time.Hour {
		t.Errorf("the master grants locks in %v, %v; want nearly 1000h", left, err)
	}
	memory := private.Of(opened(t, plugin.Publisher)).Memory
	testinfra.Eventually(t, "the publisher knows the limit", func() bool {
		master := memory.Master("")
		return master != nil && master.Last().Limit == o.Redis.MaxMemory
	})
}

func TestWorker_that_has_taken_no_lock_yet_notices_a_restart_without_persistence(t *testing.T) {
	t.Parallel()
	for name, startsFirst := range map[string]bool{"Redis starts first": false, "the worker starts first": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := redistest.Start(t, redistest.WithConfig("slowlog-log-slower-than", "0"), redistest.WithConfig("slowlog-max-len", "9999"))
			o := optionsFor(server.Addr())
			o.LockTTL = time.Hour
			plugin := newPlugin(t, o)
			if startsFirst {
				server.Kill()
			}
			startWorker(t, plugin)
			if startsFirst {
				server.MustRestart(t)
				awaitLockManagersQuery(t, server)
			}
			server.Kill()
			server.MustRestart(t)

			var left []time.Duration
			testinfra.Eventually(t, "Redis responds", func() bool {
				left, _ = opened(t, plugin.Locks).GrantsIn(t.Context())
				return left != nil
			})
			if left[0] == 0 {
				t.Error("the master grants locks immediately; want a quarantine")
			}
		})
	}
}

// awaitLockManagersQuery returns when a server that logs all commands has got the lock manager's INFO.
func awaitLockManagersQuery(t *testing.T, server *redistest.Server) {
	t.Helper()
	control := server.ControlClient(t)
	testinfra.Eventually(t, "the lock manager has queried Redis", func() bool {
		return strings.Contains(fmt.Sprint(control.SlowLogGet(t.Context(), -1).Val()), "info server replication persistence")
	})
}
