package redisstate

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/batch"
	"github.com/compozy/temporal-redis/internal/stored/envelope"
)

// Lifetimes reads and changes how long configs live. Store implements it. Errors are those
// of ConfigStore.
type Lifetimes interface {
	// TTL returns the remaining time to live of a config: the current content of the key's id or,
	// with a digest, exactly that content. It is negative for a config that never expires,
	// which only other programs can cause. Errors: ErrNotFound, ErrInvalidKey.
	TTL(ctx context.Context, key Key) (time.Duration, error)
	// Extend lets configs live for at least ttl from now and returns how many exist. It
	// never shortens a life. A ttl of 0 means the time to live that each config was saved
	// with. Scan lists the configs as long as they live. With ErrInvalidKey or
	// ErrInvalidValue it extends nothing.
	Extend(ctx context.Context, ttl time.Duration, keys ...Key) (int, error)
	// ExtendWorkflow does the same for all configs of a workflow, overwritten content
	// included, and returns how many current configs it has.
	ExtendWorkflow(ctx context.Context, workflow string, ttl time.Duration) (int, error)
	// DeleteWorkflow removes all configs of a workflow, overwritten content included, and
	// returns how many current configs it had. Configs that were moved to another workflow
	// stay. Other processes may still have removed configs in their near caches. Errors:
	// ErrInvalidKey.
	DeleteWorkflow(ctx context.Context, workflow string) (int, error)
	// Count returns how many configs Scan would list.
	Count(ctx context.Context, scope Scope) (int, error)
}

// stored is a key of Redis that holds a config.
type stored struct {
	at   Key            // as for Store.name: without a digest it is the current content of the id
	head envelope.Value // only the digest, or nothing, if this release cannot read it
	left time.Duration  // until it expires; negative means never
}

// ref returns the key that names exactly this content.
func (c stored) ref() Key { return Key{c.at.ID, toDigest(c.head.Sum)} }

// find returns the keys of Redis that hold the configs, and how many of the configs exist. The content of
// a digest may be the current one, a previous version, or both.
func (s *Store) find(ctx context.Context, op operation, keys []Key) (found []stored, n int, err error) {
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
	all, err := s.existing(ctx, op, slices.Collect(maps.Keys(places)))
	absent := maps.Clone(wanted)
	for _, c := range all {
		if wanted[c.at] || wanted[c.ref()] {
			found = append(found, c)
		}
		delete(absent, c.at)
		delete(absent, c.ref())
	}
	return found, len(wanted) - len(absent), err
}

// existing reads the headers of keys, and returns those that exist.
func (s *Store) existing(ctx context.Context, op operation, places []Key) (found []stored, err error) {
	for batch := range slices.Chunk(places, maxBatch) {
		heads := make([]*redis.StringCmd, len(batch))
		lives := make([]*redis.DurationCmd, len(batch))
		err := s.pipeline(ctx, op, func(p redis.Pipeliner) {
			for i, at := range batch {
				heads[i] = p.GetRange(ctx, s.name(at), 0, envelope.HeadBytes-1)
				lives[i] = p.PTTL(ctx, s.name(at))
			}
		})
		if err != nil {
			return nil, err
		}
		for i, at := range batch {
			if lives[i].Val() == missing {
				continue
			}
			raw, _ := heads[i].Bytes()
			v, _ := envelope.DecodeHeader(raw)
			v = envelope.Value{Sum: v.Sum, TTL: v.TTL, Workflow: v.Workflow} // without the bytes of the reply
			found = append(found, stored{at, v, lives[i].Val()})
		}
	}
	return found, nil
}

// missing is the time to live of a key that does not exist.
const missing = -2

// TTL implements Lifetimes.
func (s *Store) TTL(ctx context.Context, key Key) (time.Duration, error) {
	found, _, err := s.find(ctx, opTTL, []Key{key})
	if err != nil {
		return 0, err
	}
	if len(found) == 0 {
		return 0, opTTL.missing(key.ID, nil)
	}
	longest := found[0].left
	for _, c := range found {
		if c.left < 0 {
			return c.left, nil
		}
		longest = max(longest, c.left)
	}
	return longest, nil
}

// Extend implements Lifetimes.
func (s *Store) Extend(ctx context.Context, ttl time.Duration, keys ...Key) (int, error) {
	if _, err := s.life(ttl); err != nil {
		return 0, opExtend.fail(err)
	}
	found, n, err := s.find(ctx, opExtend, keys)
	if err != nil {
		return 0, err
	}
	return n, s.extend(ctx, ttl, found)
}

// extend extends configs and their listings. A ttl of 0 means the time to live that is stored with each.
func (s *Store) extend(ctx context.Context, ttl time.Duration, all []stored) error {
	life := func(c stored) time.Duration { return cmp.Or(ttl, c.head.TTL, s.settings.TTL) }
	for part := range slices.Chunk(all, maxBatch) {
		err := s.pipeline(ctx, opExtend, func(p redis.Pipeliner) {
			for _, c := range part {
				p.Do(ctx, "pexpire", s.name(c.at), life(c).Milliseconds(), "gt")
			}
		})
		if err != nil {
			return err
		}
		// A Redis that is out of memory refuses this. The indexes list the configs already.
		_ = batch.Send(ctx, s.client.Pipelined, func(p redis.Pipeliner) {
			for _, c := range part {
				s.list(ctx, p, c.head.Workflow, c.at, life(c))
			}
		})
	}
	return nil
}

// Delete implements ConfigStore, in three round trips. If another writer saves other content for an id at
// the same time, Delete by a ref may remove that too.
func (s *Store) Delete(ctx context.Context, keys ...Key) (int, error) {
	found, n, err := s.find(ctx, opDelete, keys)
	if err != nil {
		return 0, err
	}
	err = s.remove(ctx, found)
	for _, key := range keys { // Redis may have lost it
		s.near.Drop(near(key))
	}
	return n, err
}

// remove deletes configs, and removes them from this process's near cache. Indexes still list them until
// they would have expired.
func (s *Store) remove(ctx context.Context, all []stored) error {
	for batch := range slices.Chunk(all, maxBatch) {
		err := s.pipeline(ctx, opDelete, func(p redis.Pipeliner) {
			for _, c := range batch {
				p.Del(ctx, s.name(c.at))
			}
		})
		ids := make([]string, len(batch))
		for i, c := range batch {
			ids[i] = c.at.ID
			s.near.Drop(near(c.ref()))
		}
		s.announce(ctx, ids...)
		if err != nil {
			return err
		}
	}
	return nil
}
