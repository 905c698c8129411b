package locking

import (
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

// proposeFence returns the fence to propose to the masters: an estimate of their clocks. If each used its own
// clock, they would need a second round trip to agree. A single master needs no proposal; it gets 0.
func (q *quorum) proposeFence() uint64 {
	if len(q.masters) == 1 {
		return 0
	}
	return q.latestClock()
}

// agreeOnFence returns the fence of a grant: the highest that a master counted. A majority has to store it
// first, so that the next grant gets a higher one.
func (l *quorumLock) agreeOnFence(ctx context.Context) (uint64, error) {
	fence, storedBy := l.highestFence()
	if fence >= maxFence {
		return 0, errFenceRange
	}
	// After Manager.Raise, the counter may need a longer life than the grant has just given it.
	farAhead := fence >= l.latestClock()+uint64(historyTTL.Microseconds())
	if storedBy < l.majority() || farAhead {
		return fence, l.raise(ctx, l.keys, fence)
	}
	return fence, nil
}

// highestFence returns the highest fence of the votes, and how many masters have counted it.
func (l *quorumLock) highestFence() (fence uint64, masters int) {
	for i := range l.onMaster {
		vote := l.onMaster[i].vote.Load()
		if vote == nil {
			continue
		}
		if vote.fence > fence {
			fence, masters = vote.fence, 0
		}
		if vote.fence == fence {
			masters++
		}
	}
	return fence, masters
}

// raise makes the next fences of a resource higher than the given one.
func (q *quorum) raise(ctx context.Context, k lockKeys, fence uint64) error {
	// A counter that is ahead of the clock lives longer by that difference, because a new one would start lower.
	ahead := max(time.Until(time.UnixMicro(int64(fence))), 0)
	ttl := historyTTL + ahead
	r := q.ask(ctx, func(ctx context.Context, i int) error {
		pipe := q.masters[i].client.Pipeline()
		pipe.ZAddGT(ctx, k.fence, redis.Z{Score: float64(fence), Member: fenceMember})
		pipe.Expire(ctx, k.fence, ttl)
		_, err := pipe.Exec(ctx)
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
	if !m.beginTask() {
		return fmt.Errorf("locking: raise: the manager is %w", ErrClosed)
	}
	defer m.tasks.Done()
	ctx, cancel := context.WithTimeout(ctx, opTimeout)
	defer cancel()
	return m.masters.raise(ctx, keysOf(m.space, resource, noPlace), fence)
}
