package redisstate

import (
	"context"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/keys"
)

// Scan implements ConfigStore.
func (s *Store) Scan(ctx context.Context, scope Scope) iter.Seq2[Key, error] {
	return func(yield func(Key, error) bool) {
		ids, err := s.scan(ctx, scope)
		if err != nil {
			yield(Key{}, err)
			return
		}
		for _, id := range ids {
			if !strings.HasPrefix(id, scope.Prefix) {
				continue
			}
			if !yield(ID(id), nil) {
				return
			}
		}
	}
}

// Count implements Lifetimes.
func (s *Store) Count(ctx context.Context, scope Scope) (int, error) {
	n := 0
	for _, err := range s.Scan(ctx, scope) {
		if err != nil {
			return 0, err
		}
		n++
	}
	return n, nil
}

// scan returns the ids of a workflow's current configs, or without a workflow those that begin with the prefix.
func (s *Store) scan(ctx context.Context, scope Scope) ([]string, error) {
	if len(scope.Prefix) > keys.MaxIDBytes {
		return nil, opScan.fail(checkID("prefix", scope.Prefix))
	}
	if scope.Workflow == "" {
		return s.scanMasters(ctx, scope.Prefix)
	}
	current, _, err := s.configsOf(ctx, opScan, scope.Workflow)
	if err != nil {
		return nil, err
	}
	ids := make([]string, len(current))
	for i, h := range current {
		ids[i] = h.at.ID
	}
	return ids, nil
}

// scanCount is how many keys Redis examines per step. Such a step blocks it for well under a
// millisecond.
const scanCount = 1000

// scanMasters walks over the keys of every master, and returns the ids that begin with the prefix.
func (s *Store) scanMasters(ctx context.Context, prefix string) ([]string, error) {
	if s.closed.Load() {
		return nil, opScan.fail(ErrClosed)
	}
	const firstCursor = 0
	pattern := s.space.Config(prefix) + "*"

	var mu sync.Mutex             // eachMaster calls the function concurrently
	seen := make(map[string]bool) // SCAN may return a key twice
	err := eachMaster(ctx, s.client, func(ctx context.Context, master redis.UniversalClient) error {
		names := master.Scan(ctx, firstCursor, pattern, scanCount).Iterator()
		for names.Next(ctx) {
			if id, isCurrent := s.space.ConfigID(names.Val()); isCurrent {
				mu.Lock()
				seen[id] = true
				mu.Unlock()
			}
		}
		return names.Err()
	})
	return slices.Collect(maps.Keys(seen)), opScan.wrap(ctx, err)
}
