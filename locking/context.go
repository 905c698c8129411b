package locking

import (
	"context"
	"slices"
)

type contextKey struct{}

// NewContext returns a copy of ctx that carries leases instead of those that ctx carried. To add
// one, pass append(AllFromContext(ctx), lease)..., or later writes check only the new lease's
// fence. The returned context does not end with the leases; see Lease.Bind.
func NewContext(ctx context.Context, leases ...*Lease) context.Context {
	return context.WithValue(ctx, contextKey{}, slices.Clone(leases))
}

// FromContext returns the first lease that ctx carries, if it carries one.
func FromContext(ctx context.Context) (*Lease, bool) {
	leases := AllFromContext(ctx)
	if len(leases) == 0 {
		return nil, false
	}
	return leases[0], leases[0] != nil
}

// AllFromContext returns all leases that ctx carries, in their order in NewContext. Those of an
// activity are in the order of its key function.
func AllFromContext(ctx context.Context) []*Lease {
	leases, _ := ctx.Value(contextKey{}).([]*Lease)
	return slices.Clip(leases) // an append must not change the context's slice
}
