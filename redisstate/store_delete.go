package redisstate

import (
	"context"
	"slices"

	"github.com/redis/go-redis/v9"
)

// Delete implements ConfigStore, in three round trips. If another writer saves other content for an id at
// the same time, Delete by a ref may remove that too.
func (s *Store) Delete(ctx context.Context, keys ...Key) (int, error) {
	found, existing, err := s.find(ctx, opDelete, keys)
	if err != nil {
		return 0, err
	}
	err = s.remove(ctx, found)
	for _, key := range keys { // the near cache may have a config that Redis has lost
		s.near.Drop(nearKey(key))
	}
	return existing, err
}

// DeleteWorkflow implements Lifetimes. It is not a transaction. A config that another
// writer saves for the workflow at the same time either stays and is listed, or is removed.
// If a writer moves a config to another workflow at that moment, it may be removed too,
// without an error for that writer.
func (s *Store) DeleteWorkflow(ctx context.Context, workflow string) (int, error) {
	current, previous, err := s.configsOf(ctx, opDelete, workflow)
	if err != nil {
		return 0, err
	}
	return len(current), s.remove(ctx, slices.Concat(current, previous))
}

// remove deletes configs from Redis and from this process's near cache. Indexes still list them until
// they would have expired.
func (s *Store) remove(ctx context.Context, configs []header) error {
	for batch := range slices.Chunk(configs, maxBatch) {
		err := s.pipeline(ctx, opDelete, func(p redis.Pipeliner) {
			for _, h := range batch {
				p.Del(ctx, s.redisKey(h.at))
			}
		})

		// This follows an error too, since Redis may have executed the deletions.
		ids := make([]string, len(batch))
		for i, h := range batch {
			ids[i] = h.at.ID
			s.near.Drop(nearKey(h.exact()))
		}
		s.announce(ctx, ids...)
		if err != nil {
			return err
		}
	}
	return nil
}
