// Package outage lets calls to Redis wait for the end of an outage instead of failing. The caller
// of such a call decides how long, through its context.
package outage

import "context"

type (
	waitKey  struct{}
	watchKey struct{}
)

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

// WithWatch returns a context whose calls say when they begin and end, with all their waits and
// repetitions. A Redis that hangs holds up a call for seconds before that fails.
func WithWatch(ctx context.Context, begin func() (end func())) context.Context {
	return context.WithValue(ctx, watchKey{}, begin)
}

// Begin says that a call begins. Call end when it returns.
func Begin(ctx context.Context) (end func()) {
	if begin, ok := ctx.Value(watchKey{}).(func() func()); ok {
		return begin()
	}
	return func() {}
}
