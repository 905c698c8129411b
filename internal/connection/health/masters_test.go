package health

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestMasters_are_watched_one_by_one_and_only_on_demand(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const onFirst, onSecond = "b", "a"
		slots := []redis.ClusterSlot{{End: 8000, Nodes: []redis.ClusterNode{{Addr: "first:1"}}}, {Start: 8001, End: 16383, Nodes: []redis.ClusterNode{{Addr: "second:1"}}}}
		cluster := redis.NewClusterClient(&redis.ClusterOptions{
			ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) { return slots, nil },
			// Otherwise go-redis looks up the names in DNS, which ties Go's resolver to this synctest bubble.
			MaintNotificationsConfig: redisdial.NoMaintenance(),
		})
		defer cluster.Close()
		var isUp, firstIsBack atomic.Bool
		var writes atomic.Int64
		cluster.OnNewNode(func(node *redis.Client) {
			node.AddHook(redistest.OnCommand(func(context.Context, redis.Cmder, redis.ProcessHook) error {
				writes.Add(1)
				if node.Options().Addr == "first:1" && !firstIsBack.Load() {
					return io.EOF
				}
				return nil
			}))
		})
		if _, err := cluster.MasterForKey(t.Context(), onFirst); err != nil { // loads the slot map, which isDown never does
			t.Fatal(err)
		}
		ms := &masters{cluster: cluster, key: &writtenKey{space: testOptions(t).Space}, isUp: isUp.Load}
		want := func(when, key string, isDown bool, maxWrites int64) {
			writes.Store(0)
			for range 100 {
				ms.isDown(t.Context(), key)
			}
			<-time.After(time.Second)
			if got := ms.isDown(t.Context(), key); got != isDown || writes.Load() > maxWrites {
				t.Errorf("%s: got %t after %d writes; want %t after at most %d", when, got, writes.Load(), isDown, maxWrites)
			}
		}

		ms.isDown(t.Context(), onFirst)
		synctest.Wait()
		if ms.isDown(t.Context(), onFirst) {
			t.Error("one failed write has made the master count as down")
		}
		want("the dead master", onFirst, true, 5)
		firstIsBack.Store(true)
		want("it is back", onFirst, false, 5)
		firstIsBack.Store(false)
		want("another master", onSecond, false, 10)
		<-time.After(watchFor + time.Second)
		isUp.Store(true)
		want("the Cluster is up", onFirst, false, 0)
	})
}

func TestMonitor_probes_a_Cluster_once_a_second_while_some_commands_reach_their_deadlines(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		isCluster bool
		err       error
		want      int
	}{
		"a Cluster":       {isCluster: true, err: context.DeadlineExceeded, want: 10},
		"a single server": {err: context.DeadlineExceeded},
		"a cancellation":  {isCluster: true, err: context.Canceled},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := start(t)
			if test.isCluster {
				m.writeToMasters = func() error { return nil }
			}
			got := m.probesIn(9500*time.Millisecond, func(m *testMonitor) {
				m.Observe(nil, rediserr.OK)
				m.Observe(test.err, rediserr.Canceled)
			})
			if got != test.want {
				t.Errorf("%s: got %d probes; want %d", name, got, test.want)
			}
		})
	}
}

// A program's own client reads the health of the masters from CLUSTER SHARDS.
func TestMasters_are_down_if_the_Cluster_reports_them_as_failed(t *testing.T) {
	t.Parallel()
	const onFailed, onOnline = "b", "a"
	cluster := redistest.ClientOfShards(t, func() []redis.ClusterShard {
		return []redis.ClusterShard{
			redistest.Shard("first", "fail", redis.SlotRange{End: 8000}), redistest.Shard("second", "online", redis.SlotRange{Start: 8001, End: 16383}),
		}
	})
	ms := &masters{cluster: cluster, key: &writtenKey{space: testOptions(t).Space}, isUp: func() bool { return false }}
	if ms.isDown(t.Context(), onFailed) {
		t.Error("a master counts as down before the client has a slot map")
	}
	if _, err := cluster.MasterForKey(t.Context(), onOnline); err != nil { // loads the slot map
		t.Fatal(err)
	}
	if !ms.isDown(t.Context(), onFailed) {
		t.Error("the failed master does not count as down")
	}
}
