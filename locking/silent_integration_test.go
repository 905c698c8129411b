//go:build integration

package locking

import (
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// Each round is a split vote, then a wait for a release. A wait for the silent master's reply would take at
// least undoWait in each round, and one for its wake-up maxBlock.
func TestLock_does_not_wait_for_a_silent_master(t *testing.T) {
	t.Parallel()
	for silent := range 3 { // one of them is the home of the resource
		t.Run(fmt.Sprint("master ", silent), func(t *testing.T) {
			t.Parallel()
			s := startMasters(t, 3)
			holder, waiter := s.open(t, longLeases), s.open(t, longLeases)
			must(t, s[silent].Pause())
			defer func() { _ = s[silent].Resume() }()
			answering := s[(silent+1)%3].ControlClient(t)

			fastestSplit, fastestHandOver := testTimeout, testTimeout
			for range 5 {
				fastestSplit = min(fastestSplit, timeSplitVote(t, waiter, answering))
				fastestHandOver = min(fastestHandOver, timeHandOver(t, holder, waiter))
			}
			if fastestSplit >= undoWait {
				t.Errorf("the fastest refusal took %v; want less than %v", fastestSplit, undoWait)
			}
			if fastestHandOver >= maxBlock/2 {
				t.Errorf("the fastest hand-over took %v; want less than %v", fastestHandOver, maxBlock/2)
			}
		})
	}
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

// timeHandOver returns the time from a release of "r" until a waiter has had it.
func timeHandOver(t *testing.T, holder, waiter *Manager) time.Duration {
	t.Helper()
	lease := acquire(t, holder, "r")
	granted := startWaiter(t, waiter, "r")
	began := time.Now()
	release(t, lease)
	must(t, <-granted)
	return time.Since(began)
}
