package redisstate

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/stored/envelope"
)

// header describes a key of Redis that holds a config. Extending, deleting and listing need no more than
// that, so they also work on configs that this process cannot decrypt.
type header struct {
	at     Key           // as for Store.redisKey: without a digest it is the current content of the id
	digest Digest        // of the content
	left   time.Duration // until it expires; negative means never

	// These are zero if this release cannot read the header.
	ttl      time.Duration
	workflow string
}

// exact returns the key that names exactly this content.
func (h header) exact() Key { return Key{ID: h.at.ID, Digest: h.digest} }

func (h header) readable() bool { return h.ttl != 0 }

// find returns the keys of Redis that hold the configs, and how many of the configs exist. The content of
// a digest may be the current one, a previous version, or both.
func (s *Store) find(ctx context.Context, op operation, keys []Key) (found []header, existing int, err error) {
	wanted := make(map[Key]bool, len(keys))
	places := make(map[Key]bool, len(keys))
	for i, key := range keys {
		if err := key.check(); err != nil {
			return nil, 0, op.failAt("key", i, len(keys), err)
		}
		wanted[key] = true
		places[key] = true
		places[ID(key.ID)] = true
	}

	headers, err := s.readHeaders(ctx, op, slices.Collect(maps.Keys(places)))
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

// readHeaders returns the headers of those places that exist, in their order.
func (s *Store) readHeaders(ctx context.Context, op operation, places []Key) ([]header, error) {
	var headers []header
	for batch := range slices.Chunk(places, maxBatch) {
		heads := make([]*redis.StringCmd, len(batch))
		lives := make([]*redis.DurationCmd, len(batch))
		err := s.pipeline(ctx, op, func(p redis.Pipeliner) {
			for i, at := range batch {
				heads[i] = p.GetRange(ctx, s.redisKey(at), 0, envelope.HeadBytes-1)
				lives[i] = p.PTTL(ctx, s.redisKey(at))
			}
		})
		if err != nil {
			return nil, err
		}

		for i, at := range batch {
			left := lives[i].Val()
			if left == noSuchKey {
				continue
			}
			// A value of another type or format counts too, so that it can be deleted.
			raw, _ := heads[i].Bytes()
			v, _ := envelope.DecodeHeader(raw)
			headers = append(headers, header{at: at, digest: toDigest(v.Sum), left: left, ttl: v.TTL, workflow: v.Workflow})
		}
	}
	return headers, nil
}
