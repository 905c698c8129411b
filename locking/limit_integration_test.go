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

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// onEachDeployment runs a parallel test for each kind of masters. open returns the Manager of a new process.
func onEachDeployment(t *testing.T, test func(t *testing.T, open func() *Manager)) {
	t.Helper()
	t.Parallel()
	for _, masters := range []int{1, 3, 5} {
		t.Run(fmt.Sprint(masters, " masters"), func(t *testing.T) {
			t.Parallel()
			s := startMasters(t, masters)
			test(t, func() *Manager { return s.open(t, longLeases) })
		})
	}
	t.Run("Cluster", func(t *testing.T) {
		t.Parallel()
		addr := redistest.SharedCluster(t).Nodes()[0].Addr()
		opts := longLeases
		opts.Namespace = newToken()
		test(t, func() *Manager {
			client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{addr}, ContextTimeoutEnabled: true, MaxRetries: -1})
			t.Cleanup(func() { _ = client.Close() })
			return openOn(t, opts, client)
		})
	})
	t.Run("miniredis", func(t *testing.T) {
		t.Parallel()
		server := miniredis.RunT(t)
		test(t, func() *Manager { return openOn(t, longLeases, dial(t, server.Addr())) })
	})
}

// takeAll takes all places of the limit "r" without a wait, and returns the leases by place.
func takeAll(t *testing.T, m *Manager, places int) map[int]*Lease {
	t.Helper()
	leases := make(map[int]*Lease)
	for range places {
		lease := acquire(t, m, "r", WithPlaces(places), WithWait(0))
		if place := lease.Place(); place < 1 || place > places || leases[place] != nil {
			t.Fatalf("got place %d; want a free one of %d", place, places)
		}
		leases[lease.Place()] = lease
	}
	return leases
}

// firstWaiting returns what an Acquire of "r" is told when it begins to wait, and cancels it then.
func firstWaiting(t *testing.T, m *Manager, opts ...Option) (told Waiting) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	callback := WithWaitCallback(func(w Waiting) {
		told = w
		cancel()
	})
	wantErr(t, <-acquireAsync(ctx, m, "r", append(opts, callback)...), context.Canceled)
	return told
}

// countRoundTrips counts the round trips of a client from now on, but for the INFO of every infoEvery.
func countRoundTrips(client *redis.Client) *atomic.Int64 {
	trips := new(atomic.Int64)
	client.AddHook(commandHook(func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
		if cmds[0].Name() != "info" {
			trips.Add(1)
		}
		return send(ctx, cmds)
	}))
	return trips
}

func TestLimit_grants_each_place_once_and_a_released_one_to_a_waiter(t *testing.T) {
	onEachDeployment(t, func(t *testing.T, open func() *Manager) {
		const places = 20
		holder, other := open(), open()
		leases := takeAll(t, holder, places)
		_, err := other.Acquire(t.Context(), "r", WithPlaces(places), WithWait(0))
		wantErr(t, err, ErrNotAcquired)

		lock := acquire(t, other, "r", WithWait(0)) // a lock of the same name
		if lock.Place() != 0 {
			t.Errorf("got place %d for a lock; want 0", lock.Place())
		}
		granted := startWaiter(t, other, "r", WithPlaces(places))
		release(t, leases[7])
		wantErr(t, <-granted, nil)

		next := acquire(t, other, "r", WithPlaces(places))
		if next.Place() != 7 || next.Fence() <= leases[7].Fence() {
			t.Errorf("got place %d with fence %d; want 7 with more than %d", next.Place(), next.Fence(), leases[7].Fence())
		}
	})
}

func TestLimit_of_a_caller_with_fewer_places_has_only_the_first_ones(t *testing.T) {
	onEachDeployment(t, func(t *testing.T, open func() *Manager) {
		leases := takeAll(t, open(), 4)
		few := startWaiter(t, open(), "r", WithPlaces(2))
		many := startWaiter(t, open(), "r", WithPlaces(4))
		release(t, leases[4])
		wantErr(t, <-many, nil)
		_, err := open().Acquire(t.Context(), "r", WithPlaces(2), WithWait(pollEvery))
		wantErr(t, err, ErrNotAcquired)
		select {
		case err := <-few:
			t.Fatalf("got %v while places 1 and 2 were taken", err)
		default:
		}
		release(t, leases[2])
		wantErr(t, <-few, nil)
	})
}

func TestWaiting_names_the_holder(t *testing.T) {
	onEachDeployment(t, func(t *testing.T, open func() *Manager) {
		holder, waiter := open(), open()
		owner := Owner{Task: `charge "at":1`, WorkflowID: "order-9"}
		for places, kind := range map[int]Option{0: nil, 3: WithPlaces(3)} {
			before := time.Now().Truncate(time.Microsecond)
			acquire(t, holder, "r", kind, WithOwner(owner))
			after := time.Now()
			for range places - 1 {
				acquire(t, holder, "r", kind, WithOwner(Owner{Task: "a later one"}))
			}
			first := firstWaiting(t, waiter, kind)
			startWaiter(t, waiter, "r", kind)
			behindAnother := firstWaiting(t, waiter, kind)
			for _, w := range []Waiting{first, behindAnother} {
				if w.Resource != "r" || w.Places != places || w.Owner != owner || w.Since.Before(before) || w.Since.After(after) || w.GrantsIn != 0 {
					t.Errorf("got %+v; want %d places, and %+v since %v", w, places, owner, before)
				}
			}
		}
	})
}

func TestAgain_takes_the_same_place(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 1)
	m, other := s.open(t, longLeases), s.open(t, longLeases)
	owner := Owner{Task: "charge"}
	for name, kind := range map[string]Option{"lock": nil, "place": WithPlaces(1000)} {
		lost := acquire(t, m, "r", kind, WithOwner(owner))
		s.deleteLock(t, lost)
		wantErr(t, lost.Renew(t.Context()), ErrNotHeld)
		next := acquire(t, m, "r", Again(lost))
		if next.Place() != lost.Place() || !next.Follows(lost) {
			t.Errorf("%s: got place %d after %d, and Follows %t", name, next.Place(), lost.Place(), next.Follows(lost))
		}
		if told := firstWaiting(t, other, Again(lost)); told.Owner != owner { // although other places are free
			t.Errorf("%s: got a wait for %+v; want %+v", name, told.Owner, owner)
		}
		between := startWaiter(t, other, "r", Again(lost))
		release(t, next)
		wantErr(t, <-between, nil)
		if acquire(t, m, "r", Again(next)).Follows(next) {
			t.Errorf("%s: Follows is true despite a grant in between", name)
		}
	}
}

func TestLimit_finds_a_free_place_in_two_round_trips(t *testing.T) {
	t.Parallel()
	client := redistest.Start(t).Client(t)
	trips := countRoundTrips(client)
	m := openOn(t, longLeases, client)
	for range 2 { // pipelines and INFO have connections of their own
		release(t, acquire(t, m, "first, which connects"))
	}
	trips.Store(0)
	acquire(t, m, "no limit", WithPlaces(math.MaxInt))
	if n := trips.Swap(0); n != 1 {
		t.Errorf("got %d round trips while all places were free; want 1", n)
	}
	const places = 1000
	for taken := range places {
		acquire(t, m, "r", WithPlaces(places))
		if n := trips.Swap(0); n > 2 {
			t.Fatalf("got %d round trips while %d places were taken; want at most 2", n, taken)
		}
	}
}

// They queue in their process, but that is no wait for a holder.
func TestLimit_makes_nobody_wait_while_places_are_free(t *testing.T) {
	onEachDeployment(t, func(t *testing.T, open func() *Manager) {
		const places = 30
		m := open()
		waited := WithWaitCallback(func(w Waiting) { t.Errorf("got a wait: %+v", w) })
		var callers sync.WaitGroup
		for i := range places {
			callers.Go(func() {
				if _, err := m.Acquire(t.Context(), "r", WithPlaces(places), WithWait(time.Duration(i%2)*time.Minute), waited); err != nil {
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

func TestWaiters_of_a_process_cost_Redis_no_more_than_one(t *testing.T) {
	t.Parallel()
	const waiters = 1000
	for name, test := range map[string]struct {
		places         int
		kind           Option
		tripsPerWaiter int64
	}{
		"a lock":  {places: 1, tripsPerWaiter: 3},                          // a refusal, the grant and the release
		"a limit": {places: 100, kind: WithPlaces(100), tripsPerWaiter: 3}, // one or two to find a place, and the release
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startMasters(t, 1)
			holder := s.open(t, longLeases)
			var leases []*Lease
			for range test.places {
				leases = append(leases, acquire(t, holder, "r", test.kind))
			}
			client := dial(t, s[0].Addr())
			trips := countRoundTrips(client)
			m := openOn(t, longLeases, client)
			began := time.Now()
			var granted []<-chan error
			for range waiters {
				granted = append(granted, startWaiter(t, m, "r", test.kind, WithWait(10*testTimeout))) // the last one waits for all others
			}
			eventually(t, "List counts all waiters", func() bool {
				held, err := holder.List(t.Context())
				return err == nil && held[0].Waiters == waiters
			})
			if n, want := trips.Swap(0), int64(5+time.Since(began)/waitLongest); n > want {
				t.Errorf("got %d round trips during the wait; want at most %d", n, want)
			}
			release(t, leases[0])
			for _, result := range granted {
				wantErr(t, <-result, nil)
			}
			if n, want := trips.Load(), waiters*test.tripsPerWaiter*11/10; n > want {
				t.Errorf("got %d round trips to serve all; want at most %d", n, want)
			}
		})
	}
}

// One process takes each place again as soon as it has released it, long before the request of a waiter who is
// far from Redis arrives.
//
// Promise: No process starves while it waits for a place of a limit
func TestLimit_serves_a_slow_waiter_beside_a_greedy_process(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ masters, places int }{{1, 1}, {1, 4}, {3, 4}} {
		t.Run(fmt.Sprintf("%d masters, %d places", test.masters, test.places), func(t *testing.T) {
			t.Parallel()
			s := startMasters(t, test.masters)
			clients, proxies := s.behindProxies(t)
			for _, proxy := range proxies {
				proxy.Delay(10 * time.Millisecond)
			}
			greedy, slow := s.open(t, longLeases), openOn(t, longLeases, clients...)
			ctx, stop := context.WithCancel(t.Context())
			var loops sync.WaitGroup
			defer loops.Wait()
			defer stop()
			var greedyLeases atomic.Int64
			for _, lease := range takeAll(t, greedy, test.places) {
				loops.Go(func() {
					for lease != nil {
						greedyLeases.Add(1)
						sleep(ctx, 50*time.Millisecond)
						_ = lease.Release(ctx)
						lease, _ = greedy.Acquire(ctx, "r", WithPlaces(test.places)) // fails at the end of the test
					}
				})
			}
			for range 3 {
				before := greedyLeases.Load()
				wantErr(t, <-acquireAsync(t.Context(), slow, "r", WithPlaces(test.places)), nil)
				if passed := greedyLeases.Load() - before; passed > int64(60*test.places) { // in 3 s
					t.Fatalf("the other process got %d leases meanwhile", passed)
				}
			}
		})
	}
}

func TestLimit_serves_processes_alike(t *testing.T) {
	t.Parallel()
	const places, processes, callers, leases = 3, 3, 5, 300
	s := startMasters(t, 1)
	blockers := takeAll(t, s.open(t, longLeases), places)
	ctx, stop := context.WithCancel(t.Context())
	var (
		mu      sync.Mutex
		total   int
		granted = make([]int, processes)
		waiting sync.WaitGroup
		loops   sync.WaitGroup
	)
	for process := range processes {
		m := s.open(t, longLeases)
		for range callers {
			waiting.Add(1)
			waits := sync.OnceFunc(waiting.Done)
			loops.Go(func() {
				for {
					lease, err := m.Acquire(ctx, "r", WithPlaces(places), WithWaitCallback(func(Waiting) { waits() }))
					if err != nil {
						return
					}
					mu.Lock()
					granted[process]++
					total++
					if total == leases {
						stop()
					}
					mu.Unlock()
					sleep(ctx, 5*time.Millisecond)
					_ = lease.Release(ctx)
				}
			})
		}
	}
	waiting.Wait()
	for _, lease := range blockers {
		release(t, lease)
	}
	loops.Wait()
	stop()
	if slices.Min(granted) < leases/processes/2 {
		t.Errorf("got %v leases by process; want about the same", granted)
	}
}

func TestAcquire_keeps_locks_and_limits_of_its_context_apart(t *testing.T) {
	t.Parallel()
	m := startMasters(t, 1).open(t, longLeases)
	lock := acquire(t, m, "r")
	wantErr(t, <-acquireAsync(NewContext(t.Context(), lock), m, "r", WithPlaces(2)), nil)
	release(t, lock)
	withPlace := NewContext(t.Context(), acquire(t, m, "r", WithPlaces(2)))
	wantErr(t, <-acquireAsync(withPlace, m, "r"), nil)
	wantErr(t, <-acquireAsync(withPlace, m, "r", WithPlaces(2)), ErrReentrant) // all holders could wait for a second place
}
