package locking

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"
)

// fenceMember is the only member of a fencing token counter. The counter is a sorted set, because ZADD can raise it
// to a given value.
const fenceMember = "m"

// maxFence is the largest number that a score (a float64) holds exactly. The clock gets there in 2255.
const maxFence = 1 << 53

var errFenceRange = errors.New("the fencing token counter is out of range; correct the server's clock and delete the fence key of this resource")

// proposeFence returns the fencing token to propose to the masters: an estimate of their clocks. If each used its
// own clock, they would need a second round trip to agree. A single master needs no proposal; it gets 0.
func (q *quorum) proposeFence() uint64 {
	if len(q.masters) == 1 {
		return 0
	}
	return q.latestClock()
}

// agreeOnFence returns the fencing token of a grant: the highest that a master counted. A majority has to store it
// first, so that the next grant gets a higher one.
func (l *quorumLock) agreeOnFence(ctx context.Context) (uint64, error) {
	fence, storedBy := l.highestFence()
	if fence >= maxFence {
		return 0, errFenceRange
	}
	// After Manager.Raise, the counter may need a longer TTL than the grant has just set.
	farAhead := fence >= l.latestClock()+uint64(historyTTL.Microseconds())
	if storedBy < l.majority() || farAhead {
		return fence, l.raise(ctx, l.keys, fence)
	}
	return fence, nil
}

// highestFence returns the highest fencing token among the votes, and how many masters have counted it.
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

// raise makes the next fencing tokens of a resource higher than the given one.
func (q *quorum) raise(ctx context.Context, k lockKeys, fence uint64) error {
	// The TTL of a counter that is ahead of the clock is longer by that difference, because a new counter would
	// start lower.
	ahead := max(time.Until(time.UnixMicro(int64(fence))), 0)
	ttl := historyTTL + ahead
	r := q.ask(ctx, func(ctx context.Context, i int) error {
		pipe := q.masters[i].client.Pipeline()
		pipe.ZAddGT(ctx, k.fence, redis.Z{Score: float64(fence), Member: fenceMember})
		pipe.Expire(ctx, k.fence, ttl)
		_, err := pipe.Exec(ctx)
		return wrap("locking: raise the fencing token", err)
	})
	return r.err()
}

// Raise makes future fencing tokens of a lock higher than fence. Use it if a store rejects new leases because it
// has seen a higher token, which happens if Redis lost its counter and its clock was set back. A value below the
// current counter has no effect. Errors: ErrInvalidResource; ErrInvalidOptions for a value of 2^52 or more, which
// no lease has ever had; ErrUnavailable unless a majority of the masters stored it; ErrDenied; ErrClosed.
func (m *Manager) Raise(ctx context.Context, resource string, fence uint64) error {
	err := checkResource(resource)
	if fence >= maxFence/2 { // the counter needs room to grow
		err = errors.Join(err, fmt.Errorf("%w: no lease has the fencing token %d; all are below 2^52", ErrInvalidOptions, fence))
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
	return m.masters.raise(ctx, keysOf(m.space, resource, noPermit), fence)
}
