package testsuite

import (
	"context"
	"time"

	"github.com/compozy/temporal-redis/locking"
)

// HoldLock holds the lock with the given name (see interceptors.WithLock) until release is called or the test ends.
// Activities that need it wait in virtual time, as in an outage:
//
//	release := env.HoldLock("customer/acme")
//	env.RegisterDelayedCallback(release, 10*time.Minute)
//
// It fails the test if it cannot acquire the lock within 10 s.
func (h *harness) HoldLock(name string) (release func()) {
	h.t.Helper()
	return h.hold(name, leasesOfALock)
}

// HoldLimit holds all n permits of the limit with the given name (see interceptors.WithLimit). See HoldLock.
func (h *harness) HoldLimit(name string, n int) (release func()) {
	h.t.Helper()
	leases := max(n, 1) // if n is invalid, Acquire reports it
	return h.hold(name, leases, locking.WithPlaces(n))
}

const leasesOfALock = 1

// hold acquires a number of leases on a resource.
func (h *harness) hold(name string, leases int, options ...locking.Option) (release func()) {
	h.t.Helper()
	locks, err := h.plugin.Locks(h.t.Context())
	check(h.t, err)
	var held []*locking.Lease
	release = func() {
		for _, lease := range held {
			_ = lease.Release(context.Background()) // the test may have stopped or flushed Redis
		}
	}
	h.t.Cleanup(release)

	// The owner has no workflow. That tells the interceptors that a test holds the lock.
	options = append(options, locking.WithOwner(locking.Owner{Task: "the test"}), locking.WithWait(10*time.Second))
	for range leases {
		lease, err := locks.Acquire(h.t.Context(), name, options...)
		check(h.t, err)
		held = append(held, lease)
	}
	return release
}
