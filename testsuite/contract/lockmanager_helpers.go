package contract

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/locking"
)

// noWait makes Acquire try once.
var noWait = locking.WithWait(0)

// testLocker is the LockManager of one process. Its methods fail the test if a call does not have
// the expected result.
type testLocker struct {
	locking.LockManager
	tb testing.TB
}

func (b LockManagerBackend) open(tb testing.TB) testLocker {
	tb.Helper()
	return testLocker{longLeases{b.Open(tb, leaseOptions)}, tb}
}

// longTTL is so long that no lease expires on a busy machine.
const longTTL = time.Minute

// longLeases is a LockManager that acquires leases with longTTL. It falls back to the manager's own TTL if the backend
// has set a Quarantine that is too short for longTTL.
type longLeases struct{ locking.LockManager }

func (m longLeases) Acquire(ctx context.Context, resource string, opts ...locking.Option) (*locking.Lease, error) {
	lease, err := m.LockManager.Acquire(ctx, resource, append([]locking.Option{locking.WithTTL(longTTL)}, opts...)...)
	if errors.Is(err, locking.ErrInvalidOptions) {
		return m.LockManager.Acquire(ctx, resource, opts...)
	}
	return lease, err
}

func (l testLocker) acquire(resource string, opts ...locking.Option) *locking.Lease {
	l.tb.Helper()
	lease, err := l.Acquire(l.tb.Context(), resource, opts...)
	must(l.tb, err)
	return lease
}

// wantNotAcquired fails the test unless somebody holds the lock "r", or all permits of the limit "r".
func (l testLocker) wantNotAcquired(opts ...locking.Option) {
	l.tb.Helper()
	_, err := l.Acquire(l.tb.Context(), "r", append(opts, noWait)...)
	wantErr(l.tb, "acquire", err, locking.ErrNotAcquired)
}

func release(tb testing.TB, lease *locking.Lease) {
	tb.Helper()
	must(tb, lease.Release(context.Background()))
}

// startWaiter calls Acquire in the background, and returns when that call waits or has ended. The
// waiter calls granted while it holds the lease, and then releases it and sends its result.
func (l testLocker) startWaiter(resource string, granted func()) (result <-chan error) {
	waiting := make(chan struct{})
	signalWaiting := sync.OnceFunc(func() { close(waiting) })
	ended := make(chan error, 1)
	go func() {
		defer signalWaiting()
		lease, err := l.Acquire(l.tb.Context(), resource, locking.WithWaitCallback(func(locking.Waiting) { signalWaiting() }))
		if err == nil {
			granted()
			err = lease.Release(context.Background())
		}
		ended <- err
	}()
	<-waiting
	return ended
}
