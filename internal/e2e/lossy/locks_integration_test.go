//go:build integration

package lossy

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/locking"
)

// exclusion checks that a lock or limit never has too many holders, that fencing tokens rise, and that no lease is
// lost or left behind.
type exclusion struct{ masters, permits int }

func (e exclusion) run(t *trial) {
	var addrs []string
	for range e.masters {
		addrs = append(addrs, t.startRedis())
	}
	var options []locking.Option
	if e.permits > 1 {
		options = append(options, locking.WithPlaces(e.permits))
	}
	r := &resource{trial: t, permits: e.permits, fences: make(map[int]uint64)}
	for range e.permits + 3 {
		locks := openLocks(t, addrs)
		t.addClient(30, func() {
			if lease, err := locks.Acquire(t.Context(), "r", options...); err == nil {
				r.use(lease)
				_ = lease.Release(t.Context()) // after an error, the manager retries in the background
			}
		})
	}
	t.run()
	t.wantSome("grants", r.grants)

	locks := openLocks(t, addrs)
	testinfra.Eventually(t, "no lease is left", func() bool {
		held, err := locks.List(t.Context())
		return err == nil && len(held) == 0
	})
}

// openLocks returns a manager whose leases outlast the test, so that a leak shows.
func openLocks(t *trial, addrs []string) *locking.Manager {
	var masters []redis.UniversalClient
	for _, addr := range addrs {
		masters = append(masters, t.connect(addr))
	}
	locks, err := locking.NewQuorum(masters, locking.Options{
		TTL: time.Hour, RenewEvery: locking.MinRenewEvery, Wait: 100 * time.Millisecond, Quarantine: -1,
	})
	must(t, err)
	t.Cleanup(func() { _ = locks.Close(context.Background()) })
	return locks
}

// resource is what the lock or limit protects.
type resource struct {
	*trial
	permits int
	holders atomic.Int64

	mu     sync.Mutex
	fences map[int]uint64 // the last fencing token of each permit
	grants int64
}

func (r *resource) use(lease *locking.Lease) {
	if n := r.holders.Add(1); n > int64(r.permits) {
		r.Errorf("got %d holders; want at most %d", n, r.permits)
	}
	defer r.holders.Add(-1)
	r.checkFence(lease)
	r.pauseUpTo(2 * locking.MinRenewEvery)
	if err := lease.Err(); err != nil {
		r.Errorf("a lease was lost: %v", err)
	}
}

func (r *resource) checkFence(lease *locking.Lease) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if last := r.fences[lease.Place()]; lease.Fence() <= last {
		r.Errorf("got the fencing token %d after %d", lease.Fence(), last)
	}
	r.fences[lease.Place()] = lease.Fence()
	r.grants++
}
