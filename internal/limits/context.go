package limits

import (
	"context"
	"time"
)

// Scope is what a running activity may do to the limits that it runs under. Neither function blocks.
type Scope struct {
	Spend   func(tokens int)    // nil unless its task queue has a limit
	Backoff func(time.Duration) // nil unless it runs under a limit of either kind
}

type scopeKey struct{}

// NewContext returns a context that has the scope.
func NewContext(ctx context.Context, s Scope) context.Context {
	return context.WithValue(ctx, scopeKey{}, s)
}

// FromContext returns the scope of a context, which is empty outside a limit.
func FromContext(ctx context.Context) Scope {
	s, _ := ctx.Value(scopeKey{}).(Scope)
	return s
}
