//go:build integration

package locking

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/bridge/urgency"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestWakeUp_is_passed_on_only_to_a_more_urgent_process_that_blocks(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 1)
	m := s.open(t, longLeases)
	home := m.masters.(*quorum).masters[0]
	for name, test := range map[string]struct {
		own, other           urgency.Level
		otherPermits         int
		ownGroup, otherGroup uint16
		isUnranked           bool
		hasLeft, isDead      bool
		passes               bool
	}{
		"more urgent":                {other: 2, passes: true},
		"the default, above its own": {own: -1, passes: true},
		"as urgent":                  {own: 2, other: 2},
		"less urgent":                {other: -2},
		"another size of the limit":  {other: 2, otherPermits: 1},
		"the same group":             {other: 2, ownGroup: 65535, otherGroup: 65535, passes: true},
		"another group":              {other: 2, ownGroup: 1, otherGroup: 2},
		"the urgent one has left":    {other: 2, hasLeft: true},
		"the urgent one has died":    {other: 2, isDead: true},
		"a plain Acquire":            {other: 2, isUnranked: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := t.Context()
			w := waiter{permits: 4, keys: keysOf(m.space, name, 1), inProcess: 1, rank: urgency.Waiter{Level: test.own}}
			other := w
			w.rank.Group = test.ownGroup
			other.permits += test.otherPermits
			entry := listEntry{id: "other", urgency: test.other, group: test.otherGroup}
			_, err := sendCheckIn(ctx, home.client, other, entry, 0)
			must(t, err)
			if test.hasLeft {
				other.inProcess = 0
				_, _ = sendCheckIn(ctx, home.client, other, entry, 0) // a removal has no reply
			}
			must(t, home.client.Persist(ctx, w.keys.waiters).Err())
			listQueue := keys.ListQueue(w.keys.queue, listNumber(other.permits, test.other, test.otherGroup))
			if !test.isDead {
				blockOn(t, s[0].Addr(), listQueue)
			}
			must(t, home.client.Do(ctx, "zadd", w.keys.queue, 1, 1).Err())
			if !test.isUnranked {
				w.passes = new(atomic.Int32)
			}

			_, err = home.pop(ctx, w, time.Minute)
			left := home.client.Exists(ctx, w.keys.queue, listQueue).Val()
			if errors.Is(err, errPassedOn) != test.passes || (err == nil) == test.passes || left != 0 {
				t.Errorf("got the error %v, and %d wake-ups are left; want none left, and it passed on: %t", err, left, test.passes)
			}
		})
	}
}

// blockOn returns when a connection blocks on the queue.
func blockOn(t *testing.T, addr, queue string) {
	t.Helper()
	client := redis.NewClient(&redis.Options{Addr: addr, ClientName: waiterName(queue)})
	t.Cleanup(func() { _ = client.Close() })
	go client.BZPopMin(t.Context(), time.Hour, queue)
	awaitBlockedOn(t, client, queue, 1)
}

// awaitBlockedOn returns when n connections block on the queue.
func awaitBlockedOn(t *testing.T, client redis.UniversalClient, queue string, n int) {
	t.Helper()
	server, err := serverOf(t.Context(), client, queue)
	must(t, err)
	testinfra.Eventually(t, "the connections block", func() bool {
		blocked := 0
		for line := range strings.Lines(server.ClientList(t.Context()).Val()) {
			if strings.Contains(line, waiterName(queue)) && strings.Contains(line, "flags=b") {
				blocked++
			}
		}
		return blocked == n
	})
}

func TestWaiter_takes_the_wake_ups_of_its_list(t *testing.T) {
	t.Parallel()
	m := startMasters(t, 1).open(t, longLeases)
	home := m.masters.(*quorum).masters[0]
	home.keyDeniedAt.Store(new(time.Now().Add(-keyDenialTTL))) // an old denial does not count
	w := waiter{permits: 4, keys: keysOf(m.space, "r", 1), rank: urgency.Waiter{Level: 2, Group: 7}}
	must(t, home.client.Do(t.Context(), "zadd", keys.ListQueue(w.keys.queue, listNumber(4, 2, 7)), 3, 3).Err())
	if permit, err := home.popOwn(t.Context(), w, time.Minute); permit != 3 || err != nil {
		t.Errorf("got the permit %d and the error %v; want 3", permit, err)
	}
}

// Two permits are released together, and one urgent process blocks.
func TestWaiter_keeps_the_wake_up_that_no_urgent_process_takes(t *testing.T) {
	t.Parallel()
	ctx, s := t.Context(), startMasters(t, 1)
	m := s.open(t, longLeases)
	home := m.masters.(*quorum).masters[0]
	w := waiter{permits: 4, keys: keysOf(m.space, "r", 1), inProcess: 1, passes: new(atomic.Int32)}
	blockOn(t, s[0].Addr(), keys.ListQueue(w.keys.queue, listNumber(4, 2, 0)))
	_, err := sendCheckIn(ctx, home.client, w, listEntry{id: "urgent", urgency: 2}, 0)
	must(t, err)
	must(t, home.client.Persist(ctx, w.keys.waiters).Err())
	must(t, home.client.Do(ctx, "zadd", w.keys.queue, 1, 1, 2, 2).Err())

	var roundTrips atomic.Int32
	home.client.AddHook(redistest.Hook(func(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
		if name := cmds[0].Name(); name == "zadd" || name == "zrem" {
			roundTrips.Add(1)
		}
		return send(ctx, cmds)
	}))

	kept, err := home.popOwn(ctx, w, time.Minute)
	must(t, err)
	if kept != 2 || w.passes.Load() != 1 {
		t.Errorf("kept the permit %d after %d passes; want 2 after 1", kept, w.passes.Load())
	}
	if got := roundTrips.Load(); got != 2 {
		t.Errorf("two offers took %d round trips; want 2", got)
	}
}

func TestWaiter_blocks_if_an_ACL_denies_the_queue_of_its_list(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 1, redistest.WithUser("locks", "on", ">pw", "~*:lock:{r}", "~*:fence:{r}", "~*:lockgrant:{r}", "~*:lockq:{r}", "+@all"))
	lease, err := s.open(t, longLeases).Acquire(t.Context(), "r")
	must(t, err)
	granted := startWaiter(t, openOn(t, longLeases, clientAs(t, s[0], "locks", "pw")), "r", WithWait(time.Hour))
	control := s[0].ControlClient(t)
	testinfra.Eventually(t, "the waiter blocks", func() bool { return statOf(t, control, "blocked_clients:") == 1 })
	release(t, lease)
	must(t, <-granted)
}

// The urgent waiter blocks last, so Redis wakes the others first.
func TestUrgentWaiter_is_served_before_other_processes(t *testing.T) {
	onRealServers(t, func(t *testing.T, open func() *Manager) {
		holder := open()
		const rounds, others = 5, 2
		first := 0
		for range rounds {
			name := newToken()
			lease := acquire(t, holder, name)
			ctx, cancel := context.WithCancel(t.Context())
			winner := make(chan urgency.Level, others+1)
			for _, level := range append(make([]urgency.Level, others), 2) {
				m, waits := open(), make(chan struct{}, 1)
				go func() {
					_, err := m.Acquire(urgency.NewContext(ctx, urgency.Waiter{Level: level}), name, WithWait(time.Hour), WithWaitCallback(func(Waiting) {
						select {
						case waits <- struct{}{}:
						default:
						}
					}))
					if err == nil {
						winner <- level
					}
				}()
				<-waits
			}
			w := waiter{keys: keysOf(holder.space, name, noPermit)}
			home := holder.masters.(*quorum).home(w.keys).client
			testinfra.Eventually(t, "the urgent waiter has checked in", func() bool {
				_, found := moreUrgentList(home.Get(ctx, w.keys.waiters).Val(), w)
				return found
			})
			awaitBlockedOn(t, home, w.keys.queue, others+1)
			release(t, lease)
			if <-winner > urgency.Default {
				first++
			}
			cancel()
		}
		if first == 0 { // the order is advisory: a process that requests the lock at the right moment gets it
			t.Errorf("the urgent waiter was first in none of %d rounds", rounds)
		}
	})
}
