// Package slotmap finds the masters of a Cluster in the slot map of a go-redis client.
//
// Not for deciding whether a master is usable: package health does that.
package slotmap

import (
	"context"
	"slices"
	"strconv"
	"sync"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"
)

// ForEachMaster calls f concurrently for each master, and returns the first error. Unlike the method of go-redis, it
// skips a failed master that has no slots.
//
// After a failover, Redis 7.0 keeps the dead master in CLUSTER SHARDS until it returns or an operator removes it. A
// program's own client reads that command.
func ForEachMaster(ctx context.Context, cluster *redis.ClusterClient, f func(context.Context, *redis.Client) error) error {
	listed, err := collect(ctx, cluster.ForEachMaster) //nolint:forbidigo // its result is filtered
	if err != nil {
		return err
	}
	masters, withoutSlots := owners(ctx, cluster, listed)
	if len(withoutSlots) > 0 {
		// A master that is online may have keys anyway: it can be importing its first slot, or the slot map has a gap.
		online, err := collect(ctx, cluster.ForEachShard)
		if err != nil {
			return err
		}
		masters = append(masters, slices.DeleteFunc(withoutSlots, func(m *redis.Client) bool { return !slices.Contains(online, m) })...)
	}
	var calls errgroup.Group
	for _, master := range masters {
		calls.Go(func() error { return f(ctx, master) })
	}
	return calls.Wait()
}

// collect returns the nodes that forEach visits.
func collect(ctx context.Context, forEach func(context.Context, func(context.Context, *redis.Client) error) error) (nodes []*redis.Client, err error) {
	var mu sync.Mutex
	err = forEach(ctx, func(_ context.Context, node *redis.Client) error {
		mu.Lock()
		defer mu.Unlock()
		nodes = append(nodes, node)
		return nil
	})
	return nodes, err
}

// keysForAllSlots is how many decimal numbers, counted from 0, it takes to have a key in each of the 16,384 slots.
const keysForAllSlots = 109_758

// owners returns the masters that have slots, and the listed ones that have none. go-redis does not export its slot map,
// so owners looks up keys in it. It stops once it has met all listed masters, usually after a few keys.
//
// If the slot map changes meanwhile, found includes masters that are not listed. Filtering the list would skip the keys
// of a replica that was just promoted.
func owners(ctx context.Context, cluster *redis.ClusterClient, listed []*redis.Client) (found, withoutSlots []*redis.Client) {
	withoutSlots = slices.Clone(listed)
	for key := 0; key < keysForAllSlots && len(withoutSlots) > 0; key++ {
		owner, err := cluster.MasterForKey(ctx, strconv.Itoa(key))
		if err != nil { // the slot's master has failed; go-redis lists it, but does not return it here
			return listed, nil
		}
		if !slices.Contains(found, owner) {
			found = append(found, owner)
			withoutSlots = slices.DeleteFunc(withoutSlots, func(m *redis.Client) bool { return m == owner })
		}
	}
	return found, withoutSlots
}
