package limits

import (
	"context"
	"time"
)

// Scope is what a running activity may do to the limits that it runs under. Neither method blocks. Each reports
// whether the activity has a limit to which it applies.
type Scope interface {
	Spend(tokens int) bool
	Backoff(d time.Duration) bool
}

type scopeKey struct{}

// NewContext returns a context that has the scope.
func NewContext(ctx context.Context, s Scope) context.Context {
	return context.WithValue(ctx, scopeKey{}, s)
}

// FromContext returns the scope of a context, which is nil outside an activity.
func FromContext(ctx context.Context) Scope {
	s, _ := ctx.Value(scopeKey{}).(Scope)
	return s
}
