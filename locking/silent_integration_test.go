//go:build integration

package locking

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// Each round is a split vote, then a wait for a release. A wait for the silent master's reply would take at
// least undoWait in each round, and one for its wake-up waitLongest.
func TestLock_does_not_wait_for_a_silent_master(t *testing.T) {
	t.Parallel()
	for silent := range 3 { // one of them is the home of the resource
		t.Run(fmt.Sprint("master ", silent), func(t *testing.T) {
			t.Parallel()
			s := startMasters(t, 3)
			holder, waiter := s.open(t, longLeases), s.open(t, longLeases)
			wantErr(t, s[silent].Pause(), nil)
			defer func() { _ = s[silent].Resume() }()
			answering := slices.Delete(slices.Clone(s), silent, silent+1)
			controls := answering[0].ControlClient(t)
			lock := holder.space.Lock("r")

			fastestSplit, fastestWakeUp := testTimeout, testTimeout
			for range 5 {
				wantErr(t, controls.Set(t.Context(), lock, newToken(), 0).Err(), nil)
				l := waiter.masters.lock(claim{keys: keysOf(waiter.space, "r", noPlace)})
				began := time.Now()
				_, err := l.obtain(t.Context(), DefaultTTL)
				l.undo()
				fastestSplit = min(fastestSplit, time.Since(began))
				wantErr(t, err, errHeld)
				wantErr(t, controls.Del(t.Context(), lock).Err(), nil)

				lease := acquire(t, holder, "r")
				granted := startWaiter(t, waiter, "r")
				began = time.Now()
				release(t, lease)
				wantErr(t, <-granted, nil)
				fastestWakeUp = min(fastestWakeUp, time.Since(began))
			}
			if fastestSplit >= undoWait || fastestWakeUp >= waitLongest/2 {
				t.Errorf("the fastest refusal took %v, and the fastest wake-up %v", fastestSplit, fastestWakeUp)
			}
		})
	}
}
