package memory

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

// A full master counts as a cache if the evictable keys of other programs have this share of its data. The lower share
// applies once the master has reached its limit, and so has evicted keys.
const minCacheShare, minCacheShareAtLimit = 0.8, 0.25

const (
	sampledKeys  = 500
	maxSampleAge = time.Minute
	// maxShareBetweenSamples is the share of the limit that a process writes to a cache before it takes a new sample.
	maxShareBetweenSamples = 0.05
)

// neighbors finds out whether other programs use a master as a cache. Such a master is always full, and evicts their keys
// to make room for ours. Rejecting our writes would protect nothing, and would stop all work.
type neighbors struct {
	wasCache  bool
	sampledAt time.Time
	written   int64  // bytes since then
	cursor    uint64 // each sample has other keys, so that one huge key cannot distort them all
}

// isCache reports whether a full master is a cache, to which the caller is then going to write the bytes.
func (n *neighbors) isCache(ctx context.Context, master redis.UniversalClient, space keys.Space, usage Usage, bytes int64) bool {
	if time.Since(n.sampledAt) >= maxSampleAge || n.written >= usage.Bytes(maxShareBetweenSamples) {
		share, err := n.evictableShare(ctx, master, space, usage)
		if ctx.Err() != nil {
			return true // the write reports that
		}
		// Without a sample, as when Redis denies its commands, a master that has evicted keys is probably a cache.
		hasEvicted := usage.Peak >= usage.Limit
		n.wasCache = share >= minCacheShare || (hasEvicted && (err != nil || share >= minCacheShareAtLimit))
		n.sampledAt, n.written = time.Now(), 0
	}
	if n.wasCache {
		n.written += bytes
	}
	return n.wasCache
}

// evictableShare estimates which share of a master's data belongs to other programs, and can be evicted. It measures only
// our own keys, because the user may not read the others.
func (n *neighbors) evictableShare(ctx context.Context, master redis.UniversalClient, space keys.Space, usage Usage) (float64, error) {
	ctx, cancel := context.WithTimeout(telemetry.Untraced(ctx), readTimeout)
	defer cancel()
	ourKeys, ourBytes, err := n.estimateOurs(ctx, master, space)
	if err != nil {
		return 0, err
	}
	keyspace, err := master.Info(ctx, "keyspace").Result()
	all, withoutTTL := countKeys(keyspace)
	data, foreignKeys := float64(usage.Used-usage.Overhead), all-ourKeys
	if err != nil || foreignKeys < 1 || ourBytes >= data {
		return 0, err
	}
	share := 1 - ourBytes/data
	if !usage.EvictsAny { // nearly all our keys have a TTL
		share *= max(1-withoutTTL/foreignKeys, 0)
	}
	return share, nil
}

// estimateOurs estimates the number and the bytes of the plugin's keys, in any Temporal namespace.
func (n *neighbors) estimateOurs(ctx context.Context, master redis.UniversalClient, space keys.Space) (count, bytes float64, _ error) {
	names, cursor, err := master.Scan(ctx, n.cursor, "", sampledKeys).Result()
	if err == nil && cursor == 0 && n.cursor != 0 { // the end of a scan may have too few keys
		names, cursor, err = master.Scan(ctx, 0, "", sampledKeys).Result()
	}
	n.cursor = cursor
	if err != nil || len(names) == 0 {
		return 0, 0, err
	}

	deployment := strings.TrimSuffix(space.Namespace(), ":payloads") // payloads have a namespace of their own
	pipe := master.Pipeline()
	all := pipe.DBSize(ctx)
	var sizes []*redis.IntCmd
	for _, name := range names {
		if strings.HasPrefix(name, keys.DefaultNamespace+":") || strings.HasPrefix(name, deployment+":") {
			sizes = append(sizes, pipe.MemoryUsage(ctx, name))
		}
	}
	_, _ = rediserr.Settle(pipe.Exec(ctx)) // each command's error is checked below

	scale := float64(all.Val()) / float64(len(names))
	for _, size := range sizes {
		if failure := size.Err(); failure != nil && !errors.Is(failure, redis.Nil) && !rediserr.IsKeyDenied(failure) {
			return 0, 0, failure
		}
		bytes += scale * float64(size.Val())
	}
	return scale * float64(len(sizes)), bytes, all.Err()
}

// countKeys sums the keys of all databases in the reply to INFO keyspace.
func countKeys(info string) (all, withoutTTL float64) {
	for line := range strings.Lines(info) {
		var database, count, withTTL int64
		if _, err := fmt.Sscanf(line, "db%d:keys=%d,expires=%d", &database, &count, &withTTL); err == nil {
			all, withoutTTL = all+float64(count), withoutTTL+float64(count-withTTL)
		}
	}
	return all, withoutTTL
}
