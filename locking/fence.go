package locking

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"
)

// fenceMember is the only member of a fence counter. The counter is a sorted set, because ZADD can raise
// it to a given value.
const fenceMember = "m"

// maxFence is the largest number that a score (a float64) holds exactly. The clock gets there in 2255.
const maxFence = 1 << 53

var errFenceRange = errors.New("the fence counter is out of range; set the server's clock, and delete the fence key of this resource")

// agreeOnFence returns the fence of a grant: the highest that a master counted, and no lower than the latest
// clock of the masters was at the request. A majority has to store it first, so that the next grant gets a higher one.
func (l *quorumLock) agreeOnFence(ctx context.Context, clockAtRequest uint64) (uint64, error) {
	clock := l.latestClock()
	fence := cmp.Or(clockAtRequest, clock) // the first request of a Manager did not know the clock
	storedBy := 0
	for i := range l.onMaster {
		v := l.onMaster[i].vote.Load()
		switch {
		case v == nil:
		case v.fence > fence:
			fence, storedBy = v.fence, 1
		case v.fence == fence:
			storedBy++
		}
	}
	if fence >= maxFence {
		return 0, errFenceRange
	}
	// After Manager.Raise, the counter may need a longer life than the grant has just given it.
	farAhead := fence >= clock+uint64(historyTTL.Microseconds())
	if storedBy < l.majority() || farAhead {
		return fence, l.raise(ctx, l.keys, fence)
	}
	return fence, nil
}

// raise makes the next fences of a resource higher than the given one.
func (q *quorum) raise(ctx context.Context, k lockKeys, fence uint64) error {
	// A counter that is ahead of the clock lives longer by that difference, because a new one would start lower.
	ahead := max(time.Until(time.UnixMicro(int64(fence))), 0)
	ttl := historyTTL + ahead
	r := q.ask(ctx, func(ctx context.Context, i int) error {
		_, err := q.masters[i].client.Pipelined(ctx, func(pipe redis.Pipeliner) error {
			pipe.ZAddGT(ctx, k.fence, redis.Z{Score: float64(fence), Member: fenceMember})
			pipe.Expire(ctx, k.fence, ttl)
			return nil
		})
		return wrap("locking: raise the fence", err)
	})
	return r.err()
}

// Raise makes the next fences of a lock higher than the given one. Use it if a store refuses
// new leases because it has seen a higher fence, which happens if Redis lost its counter and its
// clock was set back. A fence below the present counter changes nothing. Errors:
// ErrInvalidResource; ErrInvalidOptions for a fence of 2^52 or more, which no lease ever had;
// ErrUnavailable unless a majority of the masters stored it; ErrDenied; ErrClosed.
func (m *Manager) Raise(ctx context.Context, resource string, fence uint64) error {
	err := checkResource(resource)
	if fence >= maxFence/2 { // the counter has to rise further
		err = errors.Join(err, fmt.Errorf("%w: no lease has the fence %d; all are below 2^52", ErrInvalidOptions, fence))
	}
	if err != nil {
		return fmt.Errorf("locking: raise: %w", err)
	}
	if !m.begin() {
		return fmt.Errorf("locking: raise: the manager is %w", ErrClosed)
	}
	defer m.tasks.Done()
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	return m.masters.raise(ctx, keysOf(m.space, resource, 0), fence)
}
