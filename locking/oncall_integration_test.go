//go:build integration

package locking

import (
	"context"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

func TestLimit_that_was_lowered_grants_nothing_until_fewer_than_its_new_number_are_held(t *testing.T) {
	onEachDeployment(t, func(t *testing.T, open func() *Manager) {
		holder, other := open(), open()
		leases := takeAll(t, holder, 6)
		lowered := []Option{WithPlaces(2), WithHighestPlace(6)}
		for permit := 1; permit <= 4; permit++ { // the permits of the new limit are free, but 5 and 6 fill it
			release(t, leases[permit])
			_, err := other.Acquire(t.Context(), "r", append(lowered, noWait)...)
			wantErr(t, err, ErrNotAcquired)
		}

		granted := startWaiter(t, other, "r", lowered...)
		release(t, leases[6])
		must(t, <-granted)
		if next := acquire(t, other, "r", lowered...); next.Place() > 2 {
			t.Errorf("got permit %d; want 1 or 2", next.Place())
		}
		_, err := other.Acquire(t.Context(), "r", append(lowered, noWait)...)
		wantErr(t, err, ErrNotAcquired)
	})
}

func TestLimit_that_was_lowered_counts_permits_that_one_master_lacks(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 3)
	m := s.open(t, longLeases)
	for i := range s { // each master has two of the permits 4 to 6
		for _, permit := range []int{4 + i, 4 + (i+1)%3} {
			runCommand(t, s[i], "set", m.space.Place("r", permit), "another holder")
		}
	}
	_, err := m.Acquire(t.Context(), "r", WithPlaces(3), WithHighestPlace(6), noWait)
	wantErr(t, err, ErrNotAcquired)
	acquire(t, m, "r", WithPlaces(4), WithHighestPlace(6))
}

func TestLimit_of_a_task_queue_shares_no_permit_and_is_listed_apart(t *testing.T) {
	onEachDeployment(t, func(t *testing.T, open func() *Manager) {
		m := open()
		acquire(t, m, "r", WithPlaces(1), WithHighestPlace(1), ForTaskQueue(), noWait)
		acquire(t, m, "r", WithPlaces(1), noWait)
		held := awaitAllMasters(t, m, 2)
		_, err := m.Acquire(t.Context(), "r", WithPlaces(1), ForTaskQueue(), noWait)
		wantErr(t, err, ErrNotAcquired)
		if m.contentions() != 0 {
			t.Errorf("got %d contentions; want none for a task queue", m.contentions())
		}
		if held[0].TaskQueue || held[0].HighestPlace != 0 || !held[1].TaskQueue || held[1].HighestPlace != 1 || held[1].Resource != "r" {
			t.Errorf("got %+v; want the limit that counts nothing, and then the task queue", held)
		}
	})
}

func TestOptions_of_a_limit_are_rejected_for_a_lock(t *testing.T) {
	t.Parallel()
	m := startMasters(t, 1).open(t, longLeases)
	for _, opts := range [][]Option{{ForTaskQueue()}, {WithHighestPlace(3)}, {WithPlaces(1), WithHighestPlace(0)}} {
		_, err := m.Acquire(t.Context(), "r", opts...)
		wantErr(t, err, ErrInvalidOptions)
	}
}

func TestForceRelease_gives_the_lock_to_the_next_holder_and_ends_the_old_lease(t *testing.T) {
	onEachDeployment(t, func(t *testing.T, open func() *Manager) {
		holder, other, operator := open(), open(), open()
		stuck := acquire(t, holder, "r")
		held := awaitAllMasters(t, operator, 1)[0]
		must(t, operator.ForceRelease(t.Context(), held))

		next := acquire(t, other, "r")
		if next.Fence() <= stuck.Fence() {
			t.Errorf("got fencing token %d; want more than %d", next.Fence(), stuck.Fence())
		}
		wantErr(t, stuck.Renew(t.Context()), ErrNotHeld)
		wantErr(t, context.Cause(stuck.Context()), ErrLost)

		wantErr(t, operator.ForceRelease(t.Context(), held), ErrNotHeld) // it must spare the next holder
		release(t, next)
		if acquire(t, holder, "r", Again(stuck)).Follows(stuck) {
			t.Error("the old holder took its loss for harmless, though another held the lock")
		}
		wantErr(t, operator.ForceRelease(t.Context(), Held{Resource: "r"}), ErrInvalidOptions)
	})
}

// awaitAllMasters returns the locks once there are that many, and each is on all masters.
func awaitAllMasters(t *testing.T, m *Manager, locks int) (held []Held) {
	t.Helper()
	testinfra.Eventually(t, "all masters have the locks", func() bool {
		var err error
		held, err = m.List(t.Context())
		must(t, err)
		for _, h := range held {
			if h.Masters < h.Of {
				return false
			}
		}
		return len(held) == locks
	})
	return held
}
