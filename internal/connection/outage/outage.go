// Package outage lets calls to Redis wait for the end of an outage instead of failing. The caller
// of such a call decides how long, through its context.
package outage

import "context"

type waitKey struct{}

// NewContext returns a context whose calls wait. A call that failed with err passes it to wait,
// and is repeated if wait returns true. wait returns false if err is no outage, or at the latest
// when its context ends.
func NewContext(ctx context.Context, wait func(ctx context.Context, err error) bool) context.Context {
	return context.WithValue(ctx, waitKey{}, wait)
}

// Wait reports whether to repeat a call that failed with err.
func Wait(ctx context.Context, err error) bool {
	wait, ok := ctx.Value(waitKey{}).(func(context.Context, error) bool)
	return ok && wait(ctx, err)
}
