//go:build integration

package locking

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// The release wakes a waiter of another process long before its next request.
func TestWaiter_is_woken_by_a_release(t *testing.T) {
	t.Parallel()
	for _, masters := range []int{1, 3} {
		t.Run(fmt.Sprint(masters, " masters"), func(t *testing.T) {
			t.Parallel()
			s := startMasters(t, masters)
			holder, waiter := s.open(t, longLeases), s.open(t, longLeases)
			fastest := testTimeout
			for range 10 {
				lease := acquire(t, holder, "r")
				granted := acquireAsync(t.Context(), waiter, "r")
				eventually(t, "the waiter blocks in Redis", func() bool {
					held, err := holder.List(t.Context())
					return err == nil && len(held) == 1 && held[0].Waiters == 1
				})
				began := time.Now()
				release(t, lease)
				wantErr(t, <-granted, nil)
				fastest = min(fastest, time.Since(began))
			}
			if fastest > waitLongest/10 {
				t.Errorf("the fastest of ten wake-ups took %v; want at most %v", fastest, waitLongest/10)
			}
		})
	}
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
		eventually(t, "the waiter blocks in Redis", func() bool {
			held, err := holder.List(t.Context())
			return err == nil && held[0].Waiters == 1
		})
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
