package redisstate

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/batch"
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

// TTL implements Lifetimes.
func (s *Store) TTL(ctx context.Context, key Key) (time.Duration, error) {
	found, _, err := s.find(ctx, opTTL, []Key{key})
	if err != nil {
		return 0, err
	}
	if len(found) == 0 {
		return 0, opTTL.missing(key.ID)
	}
	longest := found[0].left
	for _, h := range found {
		if h.left < 0 { // it never expires
			return h.left, nil
		}
		longest = max(longest, h.left)
	}
	return longest, nil
}

// Extend implements Lifetimes.
func (s *Store) Extend(ctx context.Context, ttl time.Duration, keys ...Key) (int, error) {
	if _, err := s.ttlOrDefault(ttl); err != nil {
		return 0, opExtend.fail(err)
	}
	found, existing, err := s.find(ctx, opExtend, keys)
	if err != nil {
		return 0, err
	}
	return existing, s.extend(ctx, ttl, found)
}

// ExtendWorkflow implements Lifetimes.
func (s *Store) ExtendWorkflow(ctx context.Context, workflow string, ttl time.Duration) (int, error) {
	if _, err := s.ttlOrDefault(ttl); err != nil {
		return 0, opExtend.fail(err)
	}
	current, previous, err := s.configsOf(ctx, opExtend, workflow)
	if err != nil {
		return 0, err
	}
	return len(current), s.extend(ctx, ttl, slices.Concat(current, previous))
}

// extend extends configs and their indexes. A ttl of 0 means the time to live that is stored with each.
func (s *Store) extend(ctx context.Context, ttl time.Duration, configs []header) error {
	life := func(h header) time.Duration { return cmp.Or(ttl, h.ttl, s.settings.TTL) }
	for part := range slices.Chunk(configs, maxBatch) {
		err := s.pipeline(ctx, opExtend, func(p redis.Pipeliner) {
			for _, h := range part {
				extendKey(ctx, p, s.redisKey(h.at), life(h))
			}
		})
		if err != nil {
			return err
		}

		// A Redis that is out of memory refuses the ZADD in this. That is no error: the indexes list the configs already.
		_ = batch.Send(ctx, s.client.Pipelined, func(p redis.Pipeliner) {
			for _, h := range part {
				s.addToIndex(ctx, p, h.workflow, h.at, life(h))
			}
		})
	}
	return nil
}
