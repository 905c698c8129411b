package redisstate

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/batch"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/envelope"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

// configKeys works on the Redis keys of configs by their names and headers alone. It never decodes a
// body, so it can find, extend and list configs that this process cannot decrypt.
type configKeys struct {
	*backend
	index *workflowIndex
}

// header describes a Redis key that holds a config.
type header struct {
	at     Key           // identifies the Redis key; configName returns its name
	digest Digest        // the digest of the stored content
	left   time.Duration // remaining TTL; negative if it never expires

	// These are zero if this release cannot read the header.
	ttl      time.Duration
	workflow string
}

// exact returns the key that identifies exactly this content.
func (h header) exact() Key { return Key{ID: h.at.ID, Digest: h.digest} }

func (h header) readable() bool { return h.ttl != 0 }

// find returns the headers of the Redis keys that hold the configs, and how many of the configs exist. A Key with a
// digest can match two Redis keys, because the same content may be stored both as the current version and as a previous
// one.
func (k *configKeys) find(ctx context.Context, op operation, keys []Key) (found []header, existing int, err error) {
	wanted := make(map[Key]bool, len(keys))
	locations := make(map[Key]bool, len(keys))
	for i, key := range keys {
		if err := key.check(); err != nil {
			return nil, 0, op.failAt("key", i, len(keys), err)
		}
		wanted[key] = true
		locations[key] = true
		locations[ID(key.ID)] = true
	}

	headers, err := k.readHeaders(ctx, op, slices.Collect(maps.Keys(locations)))
	if err != nil {
		return nil, 0, err
	}

	absent := maps.Clone(wanted)
	for _, h := range headers {
		if wanted[h.at] || wanted[h.exact()] {
			found = append(found, h)
		}
		delete(absent, h.at)
		delete(absent, h.exact())
	}
	return found, len(wanted) - len(absent), nil
}

// noSuchKey is the reply of PTTL for a key that does not exist.
const noSuchKey = -2

// readHeaders returns the headers of those locations that exist, in order.
func (k *configKeys) readHeaders(ctx context.Context, op operation, locations []Key) ([]header, error) {
	var headers []header
	for batch := range slices.Chunk(locations, maxBatch) {
		heads := make([]*redis.StringCmd, len(batch))
		ttls := make([]*redis.DurationCmd, len(batch))
		err := k.pipeline(ctx, op, func(p redis.Pipeliner) {
			for i, at := range batch {
				heads[i] = p.GetRange(ctx, configName(k.space, at), 0, envelope.HeadBytes-1)
				ttls[i] = p.PTTL(ctx, configName(k.space, at))
			}
		})
		if err != nil {
			return nil, err
		}

		for i, at := range batch {
			left := ttls[i].Val()
			if left == noSuchKey {
				continue
			}
			// Ignore errors: a key with an unexpected type or format is returned too, so that it can be deleted.
			raw, _ := heads[i].Bytes()
			v, _ := envelope.DecodeHeader(raw)
			headers = append(headers, header{at: at, digest: toDigest(v.Sum), left: left, ttl: v.TTL, workflow: v.Workflow})
		}
	}
	return headers, nil
}

// listedConfigs are the configs in the indexes of a workflow.
type listedConfigs struct {
	current  []header
	previous []header // overwritten content
	moved    []header // another workflow has saved them since
}

// configsOf returns the configs of a workflow. They include configs that this release cannot read; Get reports why.
func (k *configKeys) configsOf(ctx context.Context, op operation, workflow string) (configs listedConfigs, err error) {
	if err := checkID("workflow id", workflow); err != nil {
		return configs, op.fail(err)
	}
	listed, err := k.index.list(ctx, op, workflow)
	if err != nil {
		return configs, err
	}
	headers, err := k.readHeaders(ctx, op, listed)
	for _, h := range headers {
		switch {
		case h.readable() && h.workflow != workflow:
			configs.moved = append(configs.moved, h)
		case h.at.Digest == "":
			configs.current = append(configs.current, h)
		default:
			configs.previous = append(configs.previous, h)
		}
	}
	return configs, err
}

// extend extends the TTLs of configs and their indexes. A ttl of 0 means the TTL stored with each config.
func (k *configKeys) extend(ctx context.Context, ttl time.Duration, configs []header) error {
	ttlOf := func(h header) time.Duration { return cmp.Or(ttl, max(h.ttl, k.minTTL), k.settings.TTL) }
	for part := range slices.Chunk(configs, maxBatch) {
		err := k.pipeline(ctx, opExtend, func(p redis.Pipeliner) {
			for _, h := range part {
				extendKey(ctx, p, configName(k.space, h.at), ttlOf(h))
			}
		})
		if err != nil {
			return err
		}

		err = k.retryInOutage(ctx, opExtend, func(ctx context.Context) error {
			err := batch.Send(ctx, k.client.Pipelined, func(p redis.Pipeliner) {
				for _, h := range part {
					k.index.add(ctx, p, h.workflow, h.at, ttlOf(h))
				}
			})
			if rediserr.ReasonOf(err) == rediserr.ReasonOOM { // only the ZADDs have failed, and the indexes already list the configs
				return nil
			}
			return opExtend.wrap(ctx, err)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// scan returns the ids of a workflow's current configs, or, without a workflow, those that start
// with the prefix.
func (k *configKeys) scan(ctx context.Context, scope Scope) ([]string, error) {
	if len(scope.Prefix) > keys.MaxIDBytes {
		return nil, opScan.fail(checkID("prefix", scope.Prefix))
	}
	if scope.Workflow == "" {
		return k.scanMasters(ctx, scope.Prefix)
	}
	listed, err := k.configsOf(ctx, opScan, scope.Workflow)
	if err != nil {
		return nil, err
	}
	ids := make([]string, len(listed.current))
	for i, h := range listed.current {
		ids[i] = h.at.ID
	}
	return ids, nil
}

// scanCount is how many keys Redis examines per step. Such a step blocks it for well under a
// millisecond.
const scanCount = 1000

// scanMasters iterates over the keys of every master and returns the ids that start with the prefix.
func (k *configKeys) scanMasters(ctx context.Context, prefix string) ([]string, error) {
	if k.closed.Load() {
		return nil, opScan.fail(ErrClosed)
	}
	const firstCursor = 0
	pattern := k.space.Config(prefix) + "*"

	var mu sync.Mutex             // eachMaster calls the function concurrently
	seen := make(map[string]bool) // SCAN may return a key twice
	err := eachMaster(telemetry.OfCall(ctx), k.client, func(ctx context.Context, master redis.UniversalClient) error {
		names := master.Scan(ctx, firstCursor, pattern, scanCount).Iterator()
		for name := range names.Vals(ctx) {
			if id, isCurrent := k.space.ConfigID(name); isCurrent {
				mu.Lock()
				seen[id] = true
				mu.Unlock()
			}
		}
		return names.Err()
	})
	return slices.Collect(maps.Keys(seen)), opScan.wrap(ctx, err)
}

// configName returns the name of the Redis key that holds the current content of an id or, with a
// digest, a previous version.
func configName(space keys.Space, at Key) string {
	if at.Digest == "" {
		return space.Config(at.ID)
	}
	return space.ConfigAt(at.ID, string(at.Digest))
}
