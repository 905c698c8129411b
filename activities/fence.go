package activities

import (
	"context"

	"github.com/compozy/temporal-redis/locking"
)

// Fence returns the fence of the running activity's first lock: that of its policy, else that of its
// first interceptors.WithLock. A place of a limit does not count. Store it with every write to a
// database, and refuse writes with a lower fence than the stored one. It rises with each lock of
// the resource, with gaps, and needs 64 bits (BIGINT). Errors: ErrNoLease, ErrNoPlugin.
func Fence(ctx context.Context) (uint64, error) {
	if lease, ok := locking.FromContext(ctx); ok && lease.Place() == 0 {
		return lease.Fence(), nil
	}
	return 0, missing(ctx, "fence", ErrNoLease)
}
