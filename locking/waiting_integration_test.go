//go:build integration

package locking

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// watchedWaits are masters that note how the last wait ended.
type watchedWaits struct {
	masters
	lastWasWoken atomic.Bool
}

func watchWaits(m *Manager) *watchedWaits {
	watched := &watchedWaits{masters: m.masters}
	m.masters = watched
	return watched
}

func (w *watchedWaits) wait(ctx context.Context, who waiter, atMost time.Duration) (place int, woken bool) {
	place, woken = w.masters.wait(ctx, who, atMost)
	w.lastWasWoken.Store(woken)
	return place, woken
}

// awaitBlockedWaiter returns when a waiter for the resource blocks in Redis.
func awaitBlockedWaiter(t *testing.T, m *Manager, resource string) {
	t.Helper()
	eventually(t, "the waiter blocks in Redis", func() bool {
		all, _ := m.List(t.Context()) // empty after an error
		return slices.ContainsFunc(all, func(held Held) bool { return held.Resource == resource && held.Waiters == 1 })
	})
}

// The release ends the wait of another process, which then gets the lock without another wait.
// TestAcquire_requests_the_lock_as_soon_as_it_is_woken shows that it loses no time in between.
func TestWaiter_is_woken_by_a_release(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		masters       int
		homeLacksLock bool // as when a late release of the last holder made it refuse this one
	}{
		"1 master":  {masters: 1},
		"3 masters": {masters: 3},
		"3 masters, and the waiter blocks on one that did not grant the lock": {masters: 3, homeLacksLock: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startMasters(t, test.masters)
			holder, waiter := s.open(t, longLeases), s.open(t, longLeases)
			waits := watchWaits(waiter)

			const rounds = 10 // a wait may run out just before the release arrives
			for round := range rounds {
				resource := fmt.Sprint(round)
				if test.homeLacksLock {
					takeOnHome(t, holder, resource)
				}
				lease := acquire(t, holder, resource)
				granted := acquireAsync(t.Context(), waiter, resource)
				awaitBlockedWaiter(t, holder, resource)
				release(t, lease)
				wantErr(t, <-granted, nil)
				if waits.lastWasWoken.Load() {
					return
				}
			}
			t.Errorf("none of %d releases woke the waiter", rounds)
		})
	}
}

// takeOnHome gives the lock to somebody else on the master on which its waiters block.
func takeOnHome(t *testing.T, m *Manager, resource string) {
	t.Helper()
	k := keysOf(m.space, resource, noPlace)
	home := m.masters.(*quorum).home(k)
	wantErr(t, home.client.Set(t.Context(), k.lock, newToken(), 0).Err(), nil)
}

// The user may not run BZPOPMIN.
func TestWaiter_polls_where_it_may_not_block(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 1, redistest.WithUser("locker", "on", ">pw", "~*", "+@all", "-bzpopmin", "-client"))
	lease := acquire(t, s.open(t, longLeases), "r")
	granted := startWaiter(t, openOn(t, longLeases, clientAs(t, s[0], "locker", "pw")), "r")
	release(t, lease)
	wantErr(t, <-granted, nil)
}

func TestWaiters_may_outnumber_connections(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 1)
	holder, waiter := s.open(t, longLeases), s.open(t, longLeases)
	var leases []*Lease
	var granted []<-chan error
	for i := range waitersAtOnce + 16 {
		leases = append(leases, acquire(t, holder, fmt.Sprint(i)))
		granted = append(granted, startWaiter(t, waiter, fmt.Sprint(i)))
	}
	for _, lease := range leases {
		release(t, lease)
	}
	for _, ended := range granted {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}
}

// The missing masters must not turn a held lock into an outage.
func TestWaiter_waits_while_a_minority_of_the_masters_is_down(t *testing.T) {
	t.Parallel()
	for _, down := range [][]int{{0}, {2}, {0, 1}, {3, 4}, {0, 4}} {
		t.Run(fmt.Sprint(down), func(t *testing.T) {
			t.Parallel()
			s := startMasters(t, 2*len(down)+1)
			holder := acquire(t, s.open(t, longLeases), "r")
			before := startWaiter(t, s.open(t, longLeases), "r")
			for _, i := range down {
				s[i].Kill()
			}
			m := s.open(t, longLeases)
			for range 20 { // before and after its breakers open
				if _, err := m.Acquire(t.Context(), "r", WithWait(0)); err == nil {
					t.Error("two processes hold the lock")
				} else {
					wantErr(t, err, ErrNotAcquired)
				}
			}
			after := startWaiter(t, s.open(t, longLeases), "r")
			release(t, holder)
			wantErr(t, <-before, nil)
			wantErr(t, <-after, nil)
		})
	}
}

// Redis still gives the next wake-up to the connection of the canceled waiter, which passes it on.
func TestWaiter_that_is_canceled_returns_at_once_and_keeps_no_wake_up(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 1)
	holder, waiter := s.open(t, longLeases), s.open(t, longLeases)
	control := s[0].ControlClient(t)
	fastest := testTimeout
	for round := range 5 {
		resource := fmt.Sprint(round)
		lease := acquire(t, holder, resource)
		ctx, cancel := context.WithCancel(t.Context())
		gaveUp := acquireAsync(ctx, waiter, resource)
		awaitBlockedWaiter(t, holder, resource)
		began := time.Now()
		cancel()
		wantErr(t, <-gaveUp, context.Canceled)
		fastest = min(fastest, time.Since(began))
		release(t, lease)
		eventually(t, "the wake-up is there for the next waiter", func() bool {
			return control.ZCard(t.Context(), holder.space.LockQueue(resource)).Val() == 1
		})
	}
	if fastest > waitLongest/8 {
		t.Errorf("the fastest of five waiters returned after %v; want at most %v", fastest, waitLongest/8)
	}
}
