package temporalredis

import (
	"context"

	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/locking"
)

// ErrLockLost is the cause of an activity's context (see [context.Cause]) after the activity has
// lost a lock, or a permit of [WithLimit]. It is [locking.ErrLost].
var ErrLockLost = locking.ErrLost

// WithLock makes the activities that a workflow schedules with the returned context run one at a
// time with all others that name this lock, in any workflow and on any worker. Each call adds a
// lock. Child workflows do not inherit it.
//
// An activity that loses its lock is canceled with [ErrLockLost], and Temporal retries it. So a
// lock does not replace an idempotency key.
//
// The name has 1 to 256 bytes, and is visible in history and in Redis.
func WithLock(ctx workflow.Context, name string) workflow.Context {
	return interceptors.WithLock(ctx, name)
}

// Fence returns the fencing token of the running activity's first lock. The token rises with each
// holder of that lock. Store it with every write to your database, and reject writes with a lower
// one. It needs 64 bits (BIGINT).
//
// Fence fails if the activity holds no lock.
func Fence(ctx context.Context) (uint64, error) {
	return activities.Fence(ctx)
}
