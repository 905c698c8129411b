//go:build integration

package locking

import (
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

// A wait for the silent master's reply would take at least undoWait in each split vote, and one for its wake-up
// maxBlock in each hand-over.
func TestLock_does_not_wait_for_a_silent_master(t *testing.T) {
	t.Parallel()
	for silent := range 3 { // one of them is the home of the resource
		t.Run(fmt.Sprint("master ", silent), func(t *testing.T) {
			t.Parallel()
			s := startMasters(t, 3)
			holder, waiter := openOn(t, longLeases, s.clients(t)...), openOn(t, longLeases, s.clients(t)...)
			must(t, s[silent].Pause())
			defer func() { _ = s[silent].Resume() }()
			answering := s[(silent+1)%3].ControlClient(t)

			wantFastestBelow(t, "refusal", undoWait, func() time.Duration { return timeSplitVote(t, waiter, answering) })
			wantFastestBelow(t, "hand-over", maxBlock/2, func() time.Duration { return timeHandOver(t, holder, waiter) })
		})
	}
}

// wantFastestBelow shows that an operation has no wait of the given length. A busy machine only adds time, so one
// shorter measurement proves that.
func wantFastestBelow(t *testing.T, what string, limit time.Duration, measure func() time.Duration) {
	t.Helper()
	fastest := testTimeout
	testinfra.Eventually(t, fmt.Sprintf("a %s takes less than %v", what, limit), func() bool {
		fastest = min(fastest, measure())
		return fastest < limit
	}, func() string { return fmt.Sprint("the fastest took ", fastest) })
}

// timeSplitVote returns how long it takes to request "r" and to undo that, while one master rejects it.
func timeSplitVote(t *testing.T, m *Manager, refusingMaster *redis.Client) time.Duration {
	t.Helper()
	k := keysOf(m.space, "r", noPermit)
	must(t, refusingMaster.Set(t.Context(), k.lock, newToken(), 0).Err())

	l := m.masters.lock(claim{keys: k})
	began := time.Now()
	_, err := l.obtain(t.Context(), DefaultTTL)
	l.undo()
	took := time.Since(began)

	wantErr(t, err, errHeld)
	must(t, refusingMaster.Del(t.Context(), k.lock).Err())
	return took
}

// timeHandOver returns how long a waiter needs for "r", if the holder releases it as soon as the wait starts.
func timeHandOver(t *testing.T, holder, waiter *Manager) time.Duration {
	t.Helper()
	lease := acquire(t, holder, "r")
	began := time.Now() // before the waiter blocks, so that a stall cannot shorten what is measured of its wait
	granted := startWaiter(t, waiter, "r")
	release(t, lease)
	must(t, <-granted)
	return time.Since(began)
}
