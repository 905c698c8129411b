package testsuite

import (
	"context"
	"time"

	"github.com/compozy/temporal-redis/locking"
)

// HoldLock takes the lock that interceptors.WithLock names, until release is called or the test ends.
// Activities that need it wait in virtual time, as in an outage:
//
//	release := env.HoldLock("customer/acme")
//	env.RegisterDelayedCallback(release, 10*time.Minute)
//
// It fails the test if the lock stays taken for 10 s.
func (h *harness) HoldLock(name string) (release func()) {
	h.t.Helper()
	return h.hold(name, leasesOfALock)
}

// HoldLimit takes all n places of the limit that interceptors.WithLimit names. See HoldLock.
func (h *harness) HoldLimit(name string, n int) (release func()) {
	h.t.Helper()
	leases := max(n, 1) // if n is invalid, Acquire says so
	return h.hold(name, leases, locking.WithPlaces(n))
}

const leasesOfALock = 1

// hold acquires a number of leases of a resource.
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

	// The owner has no workflow. That tells the interceptors that a test has the lock.
	options = append(options, locking.WithOwner(locking.Owner{Task: "the test"}), locking.WithWait(10*time.Second))
	for range leases {
		lease, err := locks.Acquire(h.t.Context(), name, options...)
		check(h.t, err)
		held = append(held, lease)
	}
	return release
}
