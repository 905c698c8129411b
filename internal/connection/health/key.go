package health

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/connection/slotmap"
	"github.com/compozy/temporal-redis/internal/keys"
)

// writtenKey is the key that probes write. It is safe for concurrent use.
type writtenKey struct {
	space       keys.Space
	everWritten atomic.Bool
}

// write writes the probe key. It returns an error only if the failure affects Redis as a whole, and not just this
// command.
func (k *writtenKey) write(ctx context.Context, client redis.UniversalClient) error {
	err := client.Set(ctx, k.space.Health(0), "", probeTTL).Err()
	if err == nil {
		k.everWritten.Store(true)
		return nil
	}
	if !k.everWritten.Load() && rediserr.ReasonOf(err) == rediserr.ReasonDenied {
		// The user's ACL rule may deny only the probe's key. That is no outage, so fall back to PING.
		err = client.Ping(ctx).Err()
	}
	return ifOutage(err)
}

// writeTo sends a test write to one master of a Cluster. The key has to be in that master's slots: for any other key,
// the master replies with MOVED before it checks its memory, disk or replicas.
func (k *writtenKey) writeTo(ctx context.Context, cluster *redis.ClusterClient, master *redis.Client) error {
	err := master.Set(ctx, k.nameOn(ctx, cluster, master), "", probeTTL).Err()
	// An ACL rule may allow only the usual probe key, so try that key. Redis checks the ACL before the slot.
	if rediserr.ReasonOf(err) == rediserr.ReasonDenied {
		return k.write(ctx, master)
	}
	return ifOutage(err)
}

// maxNames is how many key names nameOn tries. That is nearly always enough even for a master with only one of the
// 16,384 slots.
const maxNames = 100_000

// nameOn returns the name of a probe key that hashes to one of the master's slots. If it finds none, it returns the
// default probe key.
func (k *writtenKey) nameOn(ctx context.Context, cluster *redis.ClusterClient, master *redis.Client) string {
	for n := range maxNames {
		owner, err := cluster.MasterForKey(ctx, k.space.Health(n))
		if err != nil {
			break
		}
		if owner == master {
			return k.space.Health(n)
		}
	}
	return k.space.Health(0)
}

// masterIn returns the address of the master that has the default probe key, or "" if it is unknown.
func (k *writtenKey) masterIn(ctx context.Context, cluster *redis.ClusterClient) string {
	master, err := cluster.MasterForKey(ctx, k.space.Health(0))
	if err != nil {
		return ""
	}
	return master.Options().Addr
}

// forEachMaster calls f for all masters concurrently. It returns the addresses of the masters for which f has failed,
// separated by commas, and the first error.
func forEachMaster(ctx context.Context, cluster *redis.ClusterClient, f func(master *redis.Client) error) (failed string, err error) {
	// ForEachMaster first reloads the slot map, and may query a master that does not respond. The short timeout makes
	// it fall back to the slot map that it already has.
	ctx, cancel := context.WithTimeout(ctx, probeTimeout/4)
	defer cancel()
	var (
		mu        sync.Mutex
		addresses []string
	)
	err = slotmap.ForEachMaster(ctx, cluster, func(_ context.Context, master *redis.Client) error {
		err := f(master)
		if err != nil {
			mu.Lock()
			defer mu.Unlock()
			addresses = append(addresses, master.Options().Addr)
		}
		return err
	})
	slices.Sort(addresses)
	return strings.Join(addresses, ","), err
}

// ifOutage returns the error of a probe's command if it concerns more than that command, and otherwise nil.
func ifOutage(err error) error {
	err = rediserr.AsOutage(err)
	onlyThisCommand := rediserr.IsReply(err) && rediserr.Classify(context.Background(), err) == rediserr.Permanent
	slotMoved := rediserr.ReasonOf(err) == rediserr.ReasonFailover
	if onlyThisCommand || slotMoved {
		return nil
	}
	return err
}
