package slotmap

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func slots(first, last int64) redis.SlotRange { return redis.SlotRange{Start: first, End: last} }

func addresses(masters []*redis.Client) string {
	var all []string
	for _, master := range masters {
		all = append(all, master.Options().Addr)
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}

func TestForEachMaster_skips_only_a_failed_master_without_slots(t *testing.T) {
	t.Parallel()
	const rarest = 1469 // no other slot needs as many lookups
	a := redistest.Shard("a", "online", slots(0, 8000))
	for name, shards := range map[string][]redis.ClusterShard{
		"all are online":       {a, redistest.Shard("b", "online", slots(8001, 16383))},
		"one was replaced":     {a, redistest.Shard("b", "online", slots(8001, 16383)), redistest.Shard("old", "fail")},
		"one is not replaced":  {a, redistest.Shard("b", "fail", slots(8001, 16383))},
		"one has no slots yet": {redistest.Shard("a", "online", slots(0, 16383)), redistest.Shard("b", "online")},
		"a failed one has only one slot": {
			redistest.Shard("a", "online", slots(0, rarest-1), slots(rarest+1, 16383)), redistest.Shard("b", "fail", slots(rarest, rarest)),
		},
	} {
		var mu sync.Mutex
		var called []*redis.Client
		cluster := redistest.ClientOfShards(t, func() []redis.ClusterShard { return shards })
		err := ForEachMaster(t.Context(), cluster, func(_ context.Context, master *redis.Client) error {
			mu.Lock()
			defer mu.Unlock()
			called = append(called, master)
			return io.EOF
		})
		if got := addresses(called); got != "a:1 b:1" || !errors.Is(err, io.EOF) {
			t.Errorf("%s: got the masters %q and %v; want a:1 and b:1, and their error", name, got, err)
		}
	}
}

func TestForEachMaster_loads_the_slot_map_once_if_all_masters_have_slots(t *testing.T) {
	t.Parallel()
	var loads atomic.Int32
	cluster := redistest.ClientOfShards(t, func() []redis.ClusterShard {
		loads.Add(1)
		return []redis.ClusterShard{redistest.Shard("a", "online", slots(0, 16383))}
	})
	err := ForEachMaster(t.Context(), cluster, func(context.Context, *redis.Client) error { return nil })
	if err != nil || loads.Load() != 1 {
		t.Errorf("got %v after %d loads; want nil after 1", err, loads.Load())
	}
}

// AllocsPerRun cannot run in a parallel test.
func TestOwners_stop_once_they_have_met_all_masters(t *testing.T) {
	cluster := redistest.ClientOfShards(t, func() []redis.ClusterShard {
		return []redis.ClusterShard{redistest.Shard("a", "online", slots(0, 16383))}
	})
	master, err := cluster.MasterForKey(t.Context(), "key")
	if err != nil {
		t.Fatal(err)
	}
	// Each key from 100 on is an allocation.
	if got := testing.AllocsPerRun(1, func() { owners(t.Context(), cluster, []*redis.Client{master}) }); got > 1000 {
		t.Errorf("got %v allocations; want those of a few lookups", got)
	}
}

func TestForEachMaster_fails_without_a_slot_map(t *testing.T) {
	t.Parallel()
	cluster := redis.NewClusterClient(&redis.ClusterOptions{ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) { return nil, io.EOF }})
	defer cluster.Close()
	if err := ForEachMaster(t.Context(), cluster, func(context.Context, *redis.Client) error { return nil }); !errors.Is(err, io.EOF) {
		t.Errorf("got %v; want the error of the slot map", err)
	}
}

func TestOwners_include_a_master_that_was_promoted_after_the_listing(t *testing.T) {
	t.Parallel()
	cluster := redistest.ClientOfShards(t, func() []redis.ClusterShard {
		return []redis.ClusterShard{redistest.Shard("promoted", "online", slots(0, 16382)), redistest.Shard("b", "online", slots(16383, 16383))}
	})
	old := redis.NewClient(&redis.Options{Addr: "127.0.0.1:1"}) // it sends no command
	defer old.Close()
	found, _ := owners(t.Context(), cluster, []*redis.Client{old})
	if got := addresses(found); got != "b:1 promoted:1" {
		t.Errorf("got the masters %q; want b:1 and promoted:1", got)
	}
}

// A master without slots is the worst case: each key is looked up.
func BenchmarkForEachMaster(b *testing.B) {
	whole := []redis.ClusterShard{redistest.Shard("a", "online", slots(0, 8000)), redistest.Shard("b", "online", slots(8001, 16383))}
	for name, shards := range map[string][]redis.ClusterShard{"whole": whole, "a master without slots": append(whole, redistest.Shard("old", "fail"))} {
		b.Run(name, func(b *testing.B) {
			cluster := redistest.ClientOfShards(b, func() []redis.ClusterShard { return shards })
			for b.Loop() {
				if err := ForEachMaster(b.Context(), cluster, func(context.Context, *redis.Client) error { return nil }); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
