package testinfra

import (
	"context"
	"testing"
	"time"
)

const (
	pollInterval = 5 * time.Millisecond
	pollTimeout  = time.Minute // long enough for an overloaded machine
)

// Eventually polls condition until it returns true, and fails the test after a minute. what describes the expected
// state, as in "the lock is free". On a failure, the result of each function in details is logged too. Use Eventually
// only where there is no event to wait for.
func Eventually(tb testing.TB, what string, condition func() bool, details ...func() string) {
	tb.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), pollTimeout) // tb.Context is already canceled if a cleanup calls Eventually
	defer cancel()
	EventuallyContext(ctx, tb, what, condition, details...)
}

// EventuallyContext is Eventually for longer waits. It fails the test when ctx is done.
func EventuallyContext(ctx context.Context, tb testing.TB, what string, condition func() bool, details ...func() string) {
	tb.Helper()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for !condition() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			tb.Errorf("timed out waiting for %q", what)
			for _, detail := range details {
				tb.Log(detail())
			}
			tb.FailNow()
		}
	}
}
