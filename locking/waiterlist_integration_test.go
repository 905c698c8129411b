//go:build integration

package locking

import (
	"fmt"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

func TestWaiterList_finds_the_oldest_waiters_and_counts_all(t *testing.T) {
	onEachDeployment(t, func(t *testing.T, open func() *Manager) {
		const processes, callsOfEach = maxUnordered + 2, 3
		m := open()
		acquire(t, m, "r", WithPlaces(5)) // the waiters have a lowered limit
		w := waiter{resource: "r", permits: 1, keys: keysOf(m.space, "r", 1), inProcess: callsOfEach}
		home := m.masters.(*quorum).home(w.keys).client
		must(t, home.Set(t.Context(), w.keys.waiters, "unreadable", 0).Err())

		var entries [processes]listEntry // the oldest first
		testinfra.Eventually(t, "the turn of the first four is near, and List counts all calls", func() bool {
			isRight := true
			for i := range entries {
				entries[i].id = fmt.Sprint(i)
				if i == 0 { // keeps the list changing
					entries[i].sinceMillis = 0
				}
				reply, err := sendCheckIn(t.Context(), home, w, entries[i], time.Duration(processes-i)*time.Hour)
				must(t, err)
				entries[i] = reply.entry
				isRight = isRight && reply.isNear == (i < 4) && reply.processes == processes
			}
			held, err := m.List(t.Context())
			must(t, err)
			return isRight && (held[0].Waiters == processes*callsOfEach || held[0].Waiters == -1) // miniredis has no CLIENT LIST
		})
	})
}

func TestProcess_does_not_leave_waiting_or_hold_cleanup_to_others_while_Redis_is_full(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 1)
	m := s.open(t, longLeases)
	sweeps := m.holds().SweepState("r", 0, "default")
	sweeps.Claim(t.Context(), time.Hour)
	runCommand(t, s[0], "config", "set", "maxmemory", "1")

	_, err := sendCheckIn(t.Context(), s[0].Client(t), waiter{keys: keysOf(m.space, "r", noPermit), inProcess: 1}, listEntry{id: "a"}, 0)
	wantErr(t, err, errNotListed)
	if isTaken, _ := sweeps.Claim(t.Context(), time.Hour); isTaken {
		t.Error("the sweep is left to another process")
	}
}

func TestSweepState_is_shared_within_a_namespace(t *testing.T) {
	onEachDeployment(t, func(t *testing.T, open func() *Manager) {
		ctx := t.Context()
		owner, other := open().holds().SweepState("r", 5, "a"), open().holds()
		wantClaim := func(namespace string, wantTaken bool, want string) {
			t.Helper()
			if isTaken, got := other.SweepState("r", 5, namespace).Claim(ctx, time.Hour); isTaken != wantTaken || got != want {
				t.Errorf("got %v, %q; want %v, %q", isTaken, got, wantTaken, want)
			}
		}
		owner.Claim(ctx, time.Hour)
		wantClaim("a", true, "")
		wantClaim("b", false, "")
		owner.Finish(ctx, "notes", "result", time.Hour)
		wantClaim("a", true, "result")
		owner.Finish(ctx, "", "", time.Hour)
		wantClaim("a", false, "")
		if got := other.SweepState("r", 5, "a").Notes(ctx); got != "notes" {
			t.Errorf("got the notes %q", got)
		}
	})
}
