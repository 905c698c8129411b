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

// ForEachMaster calls f concurrently for each master that has slots, and returns the first error.
//
// The method of go-redis also lists masters without slots, if the client reads CLUSTER SHARDS, as a program's own client
// does. After a failover, Redis 7.0 reports the dead master as such until it returns or an operator removes it.
func ForEachMaster(ctx context.Context, cluster *redis.ClusterClient, f func(context.Context, *redis.Client) error) error {
	var mu sync.Mutex
	var listed []*redis.Client
	err := cluster.ForEachMaster(ctx, func(_ context.Context, master *redis.Client) error { //nolint:forbidigo // its result is filtered
		mu.Lock()
		defer mu.Unlock()
		listed = append(listed, master)
		return nil
	})
	if err != nil {
		return err
	}
	var calls errgroup.Group
	for _, master := range owners(ctx, cluster, listed) {
		calls.Go(func() error { return f(ctx, master) })
	}
	return calls.Wait()
}

// keysForAllSlots is how many decimal numbers, counted from 0, it takes to have a key in each of the 16,384 slots.
const keysForAllSlots = 109_758

// owners returns the masters that have slots. go-redis does not export its slot map, so owners looks up keys, which
// sends no request. It stops once it has met all listed masters, usually after a few keys.
//
// If the slot map changes meanwhile, the result includes masters that are not listed. Filtering the list would skip the
// keys of a replica that was just promoted.
func owners(ctx context.Context, cluster *redis.ClusterClient, listed []*redis.Client) (found []*redis.Client) {
	for key, missing := 0, len(listed); key < keysForAllSlots && missing > 0; key++ {
		owner, err := cluster.MasterForKey(ctx, strconv.Itoa(key))
		if err != nil { // the slot's master has failed; go-redis lists it, but does not return it here
			return listed
		}
		if slices.Contains(found, owner) {
			continue
		}
		found = append(found, owner)
		if slices.Contains(listed, owner) {
			missing--
		}
	}
	return found
}
