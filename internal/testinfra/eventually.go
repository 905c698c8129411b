package testinfra

import (
	"context"
	"testing"
	"time"
)

const (
	// Many conditions query a server, and would keep a slow machine too busy to meet them. So the interval between two
	// polls is a tenth of the time that has passed, within these bounds.
	minPollInterval = 5 * time.Millisecond
	maxPollInterval = 200 * time.Millisecond

	pollTimeout = time.Minute // long enough for an overloaded machine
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
	began := time.Now()
	for !condition() {
		select {
		case <-time.After(min(max(time.Since(began)/10, minPollInterval), maxPollInterval)):
		case <-ctx.Done():
			tb.Errorf("timed out waiting for %q", what)
			for _, detail := range details {
				tb.Log(detail())
			}
			tb.FailNow()
		}
	}
}
