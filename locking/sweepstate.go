package locking

import (
	"context"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"
)

// sweepNotesTTL is how long Redis keeps a sweep's notes about the holders of a lock or limit after their last update.
// The notes thus expire once nobody waits for those holders.
const sweepNotesTTL = 10 * time.Minute

// sweepState implements hold.SweepState on the home master of a name. The state is advisory, so it needs no majority.
type sweepState struct {
	holds    holds
	client   redis.UniversalClient
	leaseKey string
	notesKey string
}

func (s sweepState) Claim(ctx context.Context, ttl time.Duration) (isTaken bool, result string) {
	err := s.holds.request(ctx, "sweep", func(ctx context.Context) (err error) {
		result, err = s.client.Do(ctx, "set", s.leaseKey, "", "nx", "get", "px", ttl.Milliseconds()).Text()
		return err // redis.Nil if the lease was free
	})
	return err == nil, result
}

func (s sweepState) Notes(ctx context.Context) (notes string) {
	_ = s.holds.request(ctx, "sweep", func(ctx context.Context) (err error) {
		notes, err = s.client.Get(ctx, s.notesKey).Result()
		return err
	})
	return notes
}

func (s sweepState) Finish(ctx context.Context, notes, result string, ttl time.Duration) {
	_ = s.holds.request(ctx, "sweep", func(ctx context.Context) (err error) {
		if notes != "" {
			err = s.client.Set(ctx, s.notesKey, notes, sweepNotesTTL).Err()
		}
		if err != nil || result == "" {
			return errors.Join(err, s.client.Del(ctx, s.leaseKey).Err())
		}
		return s.client.Set(ctx, s.leaseKey, result, ttl).Err()
	})
}
