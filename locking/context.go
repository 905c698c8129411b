package locking

import (
	"context"
	"slices"
)

type contextKey struct{}

// NewContext returns a copy of ctx that carries leases, replacing any that ctx carried. To add a lease, pass
// append(AllFromContext(ctx), lease)...; without the earlier leases, later writes would check only the fencing token
// of the new one. The returned context is not canceled when the leases end; see [Lease.Bind].
func NewContext(ctx context.Context, leases ...*Lease) context.Context {
	return context.WithValue(ctx, contextKey{}, slices.Clone(leases))
}

// FromContext returns the first lease that ctx carries, if it carries one.
//
// In an activity, the usual way to get the fencing token is activities.Fence.
func FromContext(ctx context.Context) (*Lease, bool) {
	leases := AllFromContext(ctx)
	if len(leases) == 0 {
		return nil, false
	}
	return leases[0], leases[0] != nil
}

// AllFromContext returns all leases that ctx carries, in the order given to [NewContext]. In an activity, the order
// is: the locks of enclosing RunLocked calls, outermost first; the locks of its policy; the locks of WithLock, in the
// order of the calls; the permits of WithLimit, by name.
func AllFromContext(ctx context.Context) []*Lease {
	leases, _ := ctx.Value(contextKey{}).([]*Lease)
	return slices.Clone(leases)
}
