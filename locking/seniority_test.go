package locking

import (
	"context"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/urgency"
)

// crowdedMasters report that many processes have waited longer. Only one acquisition may use them at a time.
type crowdedMasters struct {
	masters
	processes  int
	waited     time.Duration // at the last check-in
	checkOuts  int
	checkedOut listEntry // the last one
	blocks     int
}

func addCrowd(m *Manager, processes int) *crowdedMasters {
	crowd := &crowdedMasters{masters: m.masters, processes: processes}
	m.masters = crowd
	return crowd
}

func (c *crowdedMasters) checkIn(_ context.Context, _ waiter, e listEntry, waited time.Duration) (checkInReply, error) {
	c.waited = waited
	e.sinceMillis = 1
	return checkInReply{entry: e, processes: c.processes, longestWait: time.Hour}, nil
}

func (c *crowdedMasters) checkOut(_ waiter, e listEntry) {
	c.checkOuts++
	c.checkedOut = e
}

func (c *crowdedMasters) wait(ctx context.Context, w waiter, atMost time.Duration) (int, bool) {
	c.blocks++
	return c.masters.wait(ctx, w, atMost)
}

func TestWaiter_stops_blocking_on_Redis_if_more_than_ten_processes_wait(t *testing.T) {
	const requests = 20
	t.Parallel()
	for name, test := range map[string]struct{ processes, blocks int }{
		"ten":    {processes: 10, blocks: requests},
		"eleven": {processes: 11, blocks: 3}, // twice at the start, and once at the end
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
				acquire(t, fake.manager(t, Options{}), "r")
				crowd := addCrowd(m, test.processes)
				wantErr(t, <-acquireAsync(t.Context(), m, "r", WithWait(requests*maxBlock)), ErrNotAcquired)
				if crowd.blocks != test.blocks {
					t.Errorf("the waiter blocked %d times; want %d", crowd.blocks, test.blocks)
				}
			})
		})
	}
}

func TestSeniority_outlasts_timeouts_and_ends_with_a_grant(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		other, crowd := fake.manager(t, Options{}), addCrowd(m, 30)
		waitAMinute := func(want time.Duration) {
			t.Helper()
			wantErr(t, <-acquireAsync(t.Context(), m, "r", WithWait(time.Minute)), ErrNotAcquired)
			if (crowd.waited - want).Abs() > 2*maxBlock {
				t.Errorf("the process reported a wait of %v; want about %v", crowd.waited, want)
			}
		}
		lease := acquire(t, other, "r")
		waitAMinute(time.Minute)
		pause(15 * time.Second) // a requeue
		waitAMinute(2*time.Minute + 15*time.Second)

		release(t, lease)
		release(t, acquire(t, m, "r"))
		if crowd.checkOuts != 1 {
			t.Errorf("got %d check-outs; want 1", crowd.checkOuts)
		}
		acquire(t, other, "r")
		waitAMinute(time.Minute)

		pause(seniorityTTL + time.Second)
		waitAMinute(time.Minute)
	})
}

// passingMasters always have a more urgent waiter.
type passingMasters struct {
	masters
	kept chan struct{} // closed when a waiter no longer passes its wake-ups on
}

func (p *passingMasters) wait(ctx context.Context, w waiter, _ time.Duration) (int, bool) {
	if w.passes == nil {
		close(p.kept)
		<-ctx.Done()
	} else {
		w.passes.Add(1)
		pause(pollEvery)
	}
	return noPermit, false
}

func TestWaiter_is_not_starved_by_urgent_ones(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		acquire(t, fake.manager(t, Options{}), "r")
		passing := &passingMasters{masters: m.masters, kept: make(chan struct{})}
		m.masters = passing
		ctx, cancel := context.WithCancel(urgency.NewContext(t.Context(), urgency.Waiter{}))
		defer cancel()
		select {
		case <-passing.kept:
		case err := <-acquireAsync(ctx, m, "r", WithWait(2*maxYield)):
			t.Errorf("got %v; want the waiter to keep a wake-up", err)
		}
	})
}

func TestFirstWaiter_of_a_process_has_the_rank_of_those_behind_it(t *testing.T) {
	t.Parallel()
	all := turns{queues: map[target]*queue{}}
	first := all.join(target{}, urgency.Waiter{Level: -2}, false)
	for behind, want := range map[context.Context]urgency.Waiter{
		urgency.NewContext(t.Context(), urgency.Waiter{Level: 2}): {Level: 2},
		t.Context(): {KeepsTurn: true}, // a plain Acquire
	} {
		second := all.join(target{}, urgency.FromContext(behind), false)
		if got := first.rank(); got.Level != want.Level || got.KeepsTurn != want.KeepsTurn {
			t.Errorf("got %+v; want %+v", got, want)
		}
		second.leave()
	}
	if got := first.rank(); got.Level != -2 || got.KeepsTurn {
		t.Errorf("got %+v after the others have left; want its own rank", got)
	}
}

// Others would pass their wake-ups on to an entry that is left behind.
func TestUrgentWaiter_leaves_its_list_with_and_without_a_grant(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		crowd := addCrowd(m, 1)
		ctx := urgency.NewContext(t.Context(), urgency.Waiter{Level: 2, Group: 7})
		lease := acquire(t, fake.manager(t, Options{}), "r")
		wantErr(t, <-acquireAsync(ctx, m, "r", WithWait(time.Minute)), ErrNotAcquired)
		granted := acquireAsync(ctx, m, "r", WithWait(time.Minute))
		pause(5 * time.Second)
		release(t, lease)
		must(t, <-granted)
		if left := crowd.checkedOut; crowd.checkOuts != 2 || left.urgency != 2 || left.group != 7 || crowd.waited < time.Minute {
			t.Errorf("got %d check-outs, the last of %+v after %v; want 2 from its own list, and one long wait", crowd.checkOuts, left, crowd.waited)
		}
	})
}
