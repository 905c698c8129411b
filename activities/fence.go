package activities

import (
	"context"

	"go.temporal.io/sdk/activity"

	"github.com/compozy/temporal-redis/locking"
)

// Fence returns the fencing token of the running activity's first lock. That is the lock of the outermost enclosing
// interceptors.RunLocked, else the lock of the activity's policy, else the lock of the first interceptors.WithLock.
// Permits of limits do not count. A local activity gets no token, even inside RunLocked.
//
// Store the token with every write to a database, and reject writes whose token is lower than the stored one. The token
// increases, with gaps, each time the resource is locked, and needs 64 bits (BIGINT). Errors: [ErrNoLease],
// [ErrNoPlugin].
func Fence(ctx context.Context) (uint64, error) {
	if lease, ok := locking.FromContext(ctx); ok && lease.Place() == 0 {
		return lease.Fence(), nil
	}
	if activity.IsActivity(ctx) && activity.GetInfo(ctx).IsLocalActivity {
		return 0, missing(ctx, "fence", rewordedError{
			usual: ErrNoLease,
			text:  "a local activity gets no fencing token, even if its workflow holds a lock; schedule it with workflow.ExecuteActivity instead",
		})
	}
	return 0, missingFromCall(ctx, "fence", ErrNoLease,
		"the standalone activity holds no lock; in the plugin's Options, give its type the policy interceptors.Critical, and set LockKey")
}
