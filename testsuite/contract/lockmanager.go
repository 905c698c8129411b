package contract

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/locking"
)

// LockManagerBackend is an empty store of leases for one test.
type LockManagerBackend struct {
	// Open returns another manager on the store, as another process would have. It closes the
	// manager at the end of the test. The suite sets the durations in the options;
	// the backend adds others, such as namespace and telemetry.
	Open func(tb testing.TB, opts locking.Options) locking.LockManager
	// Flush deletes all data, as FLUSHALL does. If it is nil, the suite omits the tests that need it.
	Flush func(tb testing.TB)
	// MayMissFollowers means that Lease.Follows may be false although nobody else held the lock between the two leases.
	// That can happen with several masters, if one lags behind.
	MayMissFollowers bool
}

// leaseOptions are the options of the suite. The interval is short, so that renewals happen during a test. No case
// restarts a master, so new masters need no quarantine. The leases get a longer TTL from longLeases.
var leaseOptions = locking.Options{TTL: 2 * time.Second, RenewEvery: 200 * time.Millisecond, Wait: testTimeout, Quarantine: -1}

var lockManagerCases = []testCase[LockManagerBackend]{
	{"grants locks on different resources", grantsFree},
	{"returns ErrNotAcquired when the wait times out", rejectsAfterWaitTimeout},
	{"grants released locks to waiters, in order within a manager", servesWaiters},
	{"reports whether another grant came in between", reportsWhetherGrantFollows},
	{"renews a lock until its release, which cancels the contexts of its lease", renewsUntilRelease},
	{"ends a lease whose lock was deleted", endsWhenLockIsDeleted},
	{"has one holder at a time, whose fencing token is higher than the previous one", excludesOthers},
	{"grants as many leases of a limit as it has permits", limitsLeases},
}

// LockManager tests that the managers of a backend satisfy the contract of [locking.LockManager]: one
// holder at a time, ordered waits with a timeout, increasing fencing tokens, leases that end with a
// cause. It calls open once for each test; the tests run in parallel.
//
// It does not test server or network failures.
func LockManager(t *testing.T, open func(tb testing.TB) LockManagerBackend) {
	t.Helper()
	run(t, "LockManager", lockManagerCases, open)
}

// LockManagerOnRedis returns a backend that runs [locking.Manager] on Redis. connect returns a client
// for another process, which may be the same client again, and closes it after the test. The
// servers may have other data.
func LockManagerOnRedis(tb testing.TB, connect func(tb testing.TB) redis.UniversalClient) LockManagerBackend {
	tb.Helper()
	keys := newRedisKeys(tb, connect(tb))
	return LockManagerBackend{
		Open: func(tb testing.TB, opts locking.Options) locking.LockManager {
			tb.Helper()
			opts.Namespace = keys.namespace
			opts.Registerer = prometheus.NewRegistry()
			opts.Logger = slog.New(slog.DiscardHandler)
			m, err := locking.New(connect(tb), opts)
			must(tb, err)
			tb.Cleanup(func() {
				if err := m.Close(context.Background()); err != nil {
					tb.Error(err)
				}
			})
			return m
		},
		Flush: keys.flush,
	}
}
