package locking

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

// AcquireAll acquires the leases on several resources, in the order of their names, so that callers with
// overlapping resources cannot deadlock. It returns them in the order of resources; a resource that is named twice
// is acquired once. WithWait, or Options.Wait, limits the total wait. After an error none is held. Errors are those
// of Acquire; ErrNotAcquired is also returned if a lease was lost during the wait for others.
func AcquireAll(ctx context.Context, m LockManager, resources []string, opts ...Option) ([]*Lease, error) {
	opts = append(slices.Clone(opts), withWaitCountedFrom(time.Now()))
	names := slices.Compact(slices.Sorted(slices.Values(resources)))
	taken := make(map[string]*Lease, len(resources))
	for _, resource := range names {
		lease, err := m.Acquire(ctx, resource, opts...)
		if err != nil {
			releaseAll(ctx, taken)
			return nil, err
		}
		taken[resource] = lease
	}

	for _, lease := range taken {
		if lost := lease.Err(); lost != nil {
			releaseAll(ctx, taken)
			return nil, fmt.Errorf("locking: acquire: %w: a lease was lost during the wait for the others: %s", ErrNotAcquired, lost.Error())
		}
	}

	leases := make([]*Lease, len(resources))
	for i, resource := range resources {
		leases[i] = taken[resource]
	}
	return leases, nil
}

// withWaitCountedFrom shortens the wait by the time that has passed since began.
func withWaitCountedFrom(began time.Time) Option {
	return func(r *request) {
		if r.wait > 0 { // a negative wait stays, so that Acquire rejects it
			r.wait = max(r.wait-time.Since(began), 0)
		}
	}
}

// releaseAll releases all leases concurrently, because each release may have to wait for Redis. Unconfirmed
// releases are retried in the background.
func releaseAll(ctx context.Context, taken map[string]*Lease) {
	var all sync.WaitGroup
	for _, lease := range taken {
		all.Go(func() { _ = lease.Release(ctx) })
	}
	all.Wait()
}
