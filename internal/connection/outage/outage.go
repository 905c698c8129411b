// Package outage lets calls to Redis wait for the end of an outage instead of failing. The caller
// of such a call decides how long, through its context.
package outage

import (
	"context"
	"time"
)

type (
	waitKey  struct{}
	watchKey struct{}
	lineKey  struct{}
)

// NewContext returns a context in which calls to Redis wait for the end of an outage. A call that has failed passes its
// error to wait. wait blocks during an outage, and returns true if the call is to be retried. It returns false if the
// error is not an outage, and at the latest when its context is done.
func NewContext(ctx context.Context, wait func(ctx context.Context, err error) bool) context.Context {
	return context.WithValue(ctx, waitKey{}, wait)
}

// Wait waits for the end of the outage that caused err, if ctx is from NewContext. It reports whether to retry the
// call.
func Wait(ctx context.Context, err error) bool {
	wait, ok := ctx.Value(waitKey{}).(func(context.Context, error) bool)
	if !ok {
		return false
	}
	return wait(ctx, err)
}

// WithWatch returns a context in which each call to Redis invokes begin when it starts, and end when it finishes, after
// all its waits and retries. So the caller can notice that Redis hangs, seconds before the call fails.
func WithWatch(ctx context.Context, begin func() (end func())) context.Context {
	return context.WithValue(ctx, watchKey{}, begin)
}

// Begin reports the start of a call to Redis to the function that WithWatch has stored in ctx, if any. Call end when
// the call returns.
func Begin(ctx context.Context) (end func()) { return begin(ctx, watchKey{}) }

// WithLineWatch returns a context whose calls report when they start and stop waiting behind other calls of this
// process. That is separate from WithWatch, because such a wait can be long although Redis is healthy.
func WithLineWatch(ctx context.Context, begin func() (end func())) context.Context {
	return context.WithValue(ctx, lineKey{}, begin)
}

// BeginLine reports that a call starts to wait behind other calls of this process. Call end when that wait is over.
func BeginLine(ctx context.Context) (end func()) { return begin(ctx, lineKey{}) }

func begin(ctx context.Context, key any) (end func()) {
	if watch, ok := ctx.Value(key).(func() func()); ok {
		return watch()
	}
	return func() {}
}

// IfSlow detects a Redis that hangs, whose only symptom is a slow call. Unless end is called within the given time,
// IfSlow calls slow in a new goroutine. end then closes the channel, and waits until slow has returned. A call that
// finishes in time costs only a timer.
func IfSlow(after time.Duration, slow func(ended <-chan struct{})) (end func()) {
	ended := make(chan struct{})
	returned := make(chan struct{})
	timer := time.AfterFunc(after, func() {
		defer close(returned)
		slow(ended)
	})
	return func() {
		if inTime := timer.Stop(); inTime {
			return
		}
		close(ended)
		<-returned
	}
}
