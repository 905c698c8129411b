//go:build integration

package locking

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/urgency"
	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// takeAll takes all permits of the limit "r" without a wait, and returns the leases by permit.
func takeAll(t *testing.T, m *Manager, permits int) map[int]*Lease {
	t.Helper()
	leases := make(map[int]*Lease)
	for range permits {
		lease := acquire(t, m, "r", WithPlaces(permits), noWait)
		if permit := lease.Place(); permit < 1 || permit > permits || leases[permit] != nil {
			t.Fatalf("got permit %d; want a free one of %d", permit, permits)
		}
		leases[lease.Place()] = lease
	}
	return leases
}

func TestLimit_grants_each_permit_once_and_a_released_one_to_a_waiter(t *testing.T) {
	onEachDeployment(t, func(t *testing.T, open func() *Manager) {
		const permits = 20
		holder, other := open(), open()
		leases := takeAll(t, holder, permits)
		_, err := other.Acquire(t.Context(), "r", WithPlaces(permits), noWait)
		wantErr(t, err, ErrNotAcquired)

		lock := acquire(t, other, "r", noWait) // a lock of the same name
		if lock.Place() != 0 {
			t.Errorf("got permit %d for a lock; want 0", lock.Place())
		}
		granted := startWaiter(t, other, "r", WithPlaces(permits))
		release(t, leases[7])
		must(t, <-granted)

		next := acquire(t, other, "r", WithPlaces(permits))
		if next.Place() != 7 || next.Fence() <= leases[7].Fence() {
			t.Errorf("got permit %d with fencing token %d; want 7 with more than %d", next.Place(), next.Fence(), leases[7].Fence())
		}
	})
}

func TestLimit_of_a_caller_with_fewer_permits_has_only_the_first_ones(t *testing.T) {
	onEachDeployment(t, func(t *testing.T, open func() *Manager) {
		leases := takeAll(t, open(), 4)
		few := startWaiter(t, open(), "r", WithPlaces(2))
		many := startWaiter(t, open(), "r", WithPlaces(4))
		release(t, leases[4])
		must(t, <-many)
		_, err := open().Acquire(t.Context(), "r", WithPlaces(2), WithWait(pollEvery))
		wantErr(t, err, ErrNotAcquired)
		select {
		case err := <-few:
			t.Fatalf("got %v while permits 1 and 2 were taken", err)
		default:
		}
		release(t, leases[2])
		must(t, <-few)
	})
}

func TestLimit_finds_a_free_permit_in_two_round_trips(t *testing.T) {
	t.Parallel()
	client := redistest.Start(t).Client(t)
	trips := countRoundTrips(client)
	withoutRenewals := longLeases // a renewal would count as a round trip
	withoutRenewals.TTL, withoutRenewals.RenewEvery = 2*time.Hour, time.Hour
	m := openOn(t, withoutRenewals, client)
	for range 2 { // pipelines and INFO have connections of their own
		release(t, acquire(t, m, "first, which connects"))
	}
	trips.Store(0)
	acquire(t, m, "no limit", WithPlaces(math.MaxInt))
	if n := trips.Load(); n != 1 {
		t.Errorf("got %d round trips while all permits were free; want 1", n)
	}
	const permits = 1000
	for taken := range permits {
		trips.Store(0)
		acquire(t, m, "r", WithPlaces(permits))
		if n := trips.Load(); n > 2 {
			t.Fatalf("got %d round trips while %d permits were taken; want at most 2", n, taken)
		}
	}
}

// The callers queue in their process, but that is no wait for a holder.
func TestLimit_makes_nobody_wait_while_permits_are_free(t *testing.T) {
	onEachDeployment(t, func(t *testing.T, open func() *Manager) {
		const permits = 30
		m := open()
		waited := WithWaitCallback(func(w Waiting) { t.Errorf("got a wait: %+v", w) })
		var callers sync.WaitGroup
		for i := range permits {
			wait := noWait
			if i%2 == 1 {
				wait = WithWait(time.Minute)
			}
			callers.Go(func() {
				if _, err := m.Acquire(t.Context(), "r", WithPlaces(permits), wait, waited); err != nil {
					t.Error(err)
				}
			})
		}
		callers.Wait()
		if n := m.contentions(); n != 0 {
			t.Errorf("counted contention %d times; want 0", n)
		}
	})
}

// One process takes each permit again as soon as it has released it, long before the request of a waiter who is far
// from Redis arrives.
//
// Promise: no-starvation
func TestLimit_serves_a_slow_waiter_beside_a_greedy_process(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ masters, permits int }{{masters: 1, permits: 1}, {masters: 1, permits: 4}, {masters: 3, permits: 4}} {
		t.Run(fmt.Sprintf("%d masters, %d permits", test.masters, test.permits), func(t *testing.T) {
			t.Parallel()
			s := startMasters(t, test.masters)
			clients, proxies := s.behindProxies(t)
			for _, proxy := range proxies {
				proxy.Delay(10 * time.Millisecond)
			}
			slow := openOn(t, longLeases, clients...)
			greedyLeases := keepTakingAll(t, s.open(t, longLeases), test.permits)

			allowed := int64(3*time.Second/greedyHold) * int64(test.permits)
			for range 3 {
				before := greedyLeases.Load()
				must(t, <-acquireAsync(t.Context(), slow, "r", WithPlaces(test.permits)))
				if meanwhile := greedyLeases.Load() - before; meanwhile > allowed {
					t.Fatalf("the other process got %d leases meanwhile; want at most %d", meanwhile, allowed)
				}
			}
		})
	}
}

const greedyHold = 50 * time.Millisecond

// keepTakingAll takes all permits of the limit "r", and requests one again after each release, until the test ends.
// It counts the leases.
func keepTakingAll(t *testing.T, m *Manager, permits int) *atomic.Int64 {
	t.Helper()
	ctx := t.Context()
	leases := new(atomic.Int64)
	var loops sync.WaitGroup
	t.Cleanup(loops.Wait)
	for _, lease := range takeAll(t, m, permits) {
		loops.Go(func() {
			for lease != nil {
				leases.Add(1)
				backoff.Sleep(ctx, greedyHold)
				_ = lease.Release(ctx)
				lease, _ = m.Acquire(ctx, "r", WithPlaces(permits)) // fails at the end of the test
			}
		})
	}
	return leases
}

func TestLimit_serves_processes_alike(t *testing.T) {
	t.Parallel()
	const permits, processes, callersOfEach, leases = 3, 3, 5, 300
	s := startMasters(t, 1)
	blockers := takeAll(t, s.open(t, longLeases), permits)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()

	var total atomic.Int64
	var granted [processes]atomic.Int64
	var allWait, loops sync.WaitGroup
	for process := range processes {
		m := s.open(t, longLeases)
		count := func() {
			granted[process].Add(1)
			if total.Add(1) == leases {
				stop()
			}
		}
		for range callersOfEach {
			allWait.Add(1)
			waits := sync.OnceFunc(allWait.Done)
			onWait := WithWaitCallback(func(Waiting) { waits() })
			loops.Go(func() { useRepeatedly(ctx, m, count, WithPlaces(permits), onWait) })
		}
	}
	allWait.Wait()
	for _, lease := range blockers {
		release(t, lease)
	}
	loops.Wait()

	const fairShare = leases / processes
	for process := range processes {
		if got := granted[process].Load(); got < fairShare/2 {
			t.Errorf("process %d got %d leases; want about %d", process, got, fairShare)
		}
	}
}

// useRepeatedly acquires "r" and holds it for a moment, until ctx ends. It calls granted for each lease.
func useRepeatedly(ctx context.Context, m *Manager, granted func(), opts ...Option) {
	for {
		lease, err := m.Acquire(ctx, "r", opts...)
		if err != nil {
			return
		}
		granted()
		backoff.Sleep(ctx, 5*time.Millisecond)
		_ = lease.Release(ctx)
	}
}

func TestAcquire_keeps_locks_and_limits_of_its_context_apart(t *testing.T) {
	t.Parallel()
	m := startMasters(t, 1).open(t, longLeases)
	lock := acquire(t, m, "r")
	must(t, <-acquireAsync(NewContext(t.Context(), lock), m, "r", WithPlaces(2)))
	release(t, lock)
	withPermit := NewContext(t.Context(), acquire(t, m, "r", WithPlaces(2)))
	must(t, <-acquireAsync(withPermit, m, "r"))
	wantErr(t, <-acquireAsync(withPermit, m, "r", WithPlaces(2)), ErrReentrant) // all holders could wait for a second permit
}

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

func TestLimit_that_was_lowered_reports_the_highest_permit_that_is_still_taken(t *testing.T) {
	onEachDeployment(t, func(t *testing.T, open func() *Manager) {
		for permit, lease := range takeAll(t, open(), 6) {
			if permit != 4 {
				release(t, lease)
			}
		}
		if got := acquire(t, open(), "r", WithPlaces(2), WithHighestPlace(6)).HighestTaken(); got < 4 {
			t.Errorf("got the highest permit %d; want 4", got)
		}
	})
}

func TestLimit_that_is_large_and_full_is_not_read_again_by_the_next_acquisition(t *testing.T) {
	t.Parallel()
	const permits, handovers = 2 * largeLimit, 40
	server := redistest.Start(t)
	held := takeAll(t, openOn(t, Options{}, server.Client(t)), permits)
	client := server.Client(t)
	m := openOn(t, Options{}, client)
	reads := func() int { return statOf(t, client, "cmdstat_get:calls=") }

	before, began := reads(), time.Now()
	for permit := 1; permit <= handovers; permit++ {
		_, err := m.Acquire(t.Context(), "r", WithPlaces(permits), WithWaitCallback(func(Waiting) { release(t, held[permit]) }))
		must(t, err)
	}
	searches := 2 + int(2*time.Since(began)/maxBlock)
	if got, want := reads()-before, searches*permits+10*handovers; got > want {
		t.Errorf("got %d reads for %d permits; want at most %d", got, handovers, want)
	}
}

func TestLimit_that_is_large_refuses_nobody_because_it_was_full_earlier(t *testing.T) {
	t.Parallel()
	const permits, burst = 2 * largeLimit, 40
	for name, firstWait := range map[string]time.Duration{"no caller waits": 0, "the first caller waits": time.Minute} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := openOn(t, Options{}, redistest.Start(t).Client(t))
			want := target{resource: "r", permits: permits}
			earlier := m.turns.join(want, urgency.Waiter{}, false)
			earlier.shareRefusal(&refusal{at: time.Now()})
			earlier.leave()

			first := m.turns.join(want, urgency.Waiter{}, firstWait == 0) // the others arrive before its request
			var results []<-chan error
			for range burst {
				results = append(results, acquireAsync(t.Context(), m, "r", WithPlaces(permits), noWait))
			}
			testinfra.Eventually(t, "all have arrived", func() bool {
				return first.waiters() == 1+burst || slices.ContainsFunc(results, func(c <-chan error) bool { return len(c) > 0 })
			})
			first.leave()
			for _, result := range results {
				must(t, <-result)
			}
		})
	}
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
