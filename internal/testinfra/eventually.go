package testinfra

import (
	"testing"
	"time"
)

const (
	pollInterval = 5 * time.Millisecond
	pollTimeout  = 30 * time.Second // long enough for an overloaded machine
)

// Eventually polls condition until it returns true, and fails the test after 30 s. what describes the expected
// state, as in "the lock is free". Use it only where there is no event to wait for.
func Eventually(tb testing.TB, what string, condition func() bool) {
	tb.Helper()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	timeout := time.After(pollTimeout)
	for !condition() {
		select {
		case <-tick.C:
		case <-timeout:
			tb.Fatalf("timed out waiting until %s", what)
		}
	}
}
