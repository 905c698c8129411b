//go:build integration

package locking

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/urgency"
	"github.com/compozy/temporal-redis/internal/testinfra"
)

func TestWakeUp_is_passed_on_only_to_a_more_urgent_list(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 1)
	m := s.open(t, longLeases)
	home := m.masters.(*quorum).masters[0]
	for name, test := range map[string]struct {
		own, other           urgency.Level
		otherPermits         int
		ownGroup, otherGroup uint16
		isUnranked           bool
		hasLeft              bool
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
		"a plain Acquire":            {other: 2, isUnranked: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := t.Context()
			w := waiter{target: target{permits: 4}, keys: keysOf(m.space, name, 1), inProcess: 1, rank: urgency.Waiter{Level: test.own}}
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
			must(t, home.client.Do(ctx, "zadd", w.keys.queue, 1, 1).Err())
			if !test.isUnranked {
				w.passes = new(atomic.Int32)
			}

			_, err = home.pop(ctx, w, time.Minute)
			left := home.client.ZCard(ctx, w.keys.queue).Val()
			if (err != nil) != test.passes || (left == 1) != test.passes {
				t.Errorf("got the error %v, and %d wake-ups are left; want it passed on: %t", err, left, test.passes)
			}
		})
	}
}

// The urgent waiter blocks last, so Redis wakes the others first.
func TestUrgentWaiter_is_served_before_other_processes(t *testing.T) {
	onEachDeployment(t, func(t *testing.T, open func() *Manager) {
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
			testinfra.Eventually(t, "the urgent waiter has checked in", func() bool { return isOutranked(home.Get(ctx, w.keys.waiters).Val(), w) })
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
