//go:build integration

package queuelimit_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/temporalapi/queuelimit"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/locking"
)

func TestWaiters_and_the_backlog_share_the_permits(t *testing.T) {
	t.Parallel()
	const poll, claim = "poll", "claim"
	longAgo, soon := time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	waiter := queuelimit.Task{Priority: 3, Arrived: longAgo, HadPermit: true}
	for name, test := range map[string]struct {
		permits, free int // the others stay in use
		backlog       int // the priority of the last task that has arrived
		task          queuelimit.Task
		want          []string
	}{
		"an even permit":            {permits: 2, free: 2, backlog: 3, task: waiter, want: []string{claim}},
		"an odd permit":             {permits: 2, free: 1, backlog: 3, task: waiter, want: []string{poll, poll, claim}},
		"a limit of 1":              {permits: 1, free: 1, backlog: 3, task: waiter, want: []string{poll, claim}},
		"a more urgent backlog":     {permits: 2, free: 2, backlog: 2, task: waiter, want: []string{poll, poll, claim}},
		"priority 1":                {permits: 1, free: 1, backlog: 1, task: queuelimit.Task{Priority: 1, Arrived: longAgo, HadPermit: true}, want: []string{claim}},
		"a brief wait":              {permits: 1, free: 1, backlog: 3, task: queuelimit.Task{Priority: 3, Arrived: soon, HadPermit: true}, want: []string{claim}},
		"a task that had no permit": {permits: 1, free: 1, backlog: 3, task: queuelimit.Task{Priority: 3, Arrived: longAgo}, want: []string{claim}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := t.Context()
			f := newFleet(t, test.permits, redistest.Shared(t))
			m := f.newPool(10)
			first, err := m.Claim(ctx, queuelimit.Task{Priority: test.backlog})
			f.must(err)
			first.Release()
			leases := map[int]*locking.Lease{}
			for range test.permits {
				lease, err := f.operator.Acquire(ctx, f.id.Name, locking.ForTaskQueue(), locking.WithPlaces(test.permits), locking.WithWait(testTimeout))
				f.must(err)
				leases[lease.Place()] = lease
			}

			served := make(chan string, 8)
			for range len(test.want) + 1 {
				go func() {
					if slot, err := m.ReserveSlot(ctx, nil); err == nil {
						served <- poll
						m.ReleaseSlot(infoOf(slot))
					}
				}()
			}
			go func() {
				if _, err := m.Claim(ctx, test.task); err == nil {
					served <- claim
				}
			}()
			f.await("all wait", func() bool { return m.Pollers() == len(test.want)+1 && m.Claims() == 1 })
			f.must(leases[test.free].Release(ctx))

			var got []string
			for !slices.Contains(got, claim) {
				got = append(got, <-served)
			}
			if !slices.Equal(got, test.want) {
				t.Errorf("got the order %v; want %v", got, test.want)
			}
		})
	}
}

func TestToken_budget_paces_all_waiters_except_the_first(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 10, redistest.Shared(t))
	f.base.TokensPerMinute = 60
	m := f.newPool(10)
	first := f.claim(m)
	first.Spend(10) // all that was saved up
	first.Release()
	waiter := func(age time.Duration) queuelimit.Task {
		return queuelimit.Task{Priority: 3, HadPermit: true, Arrived: time.Now().Add(-age)}
	}
	exempt, next := waiter(time.Hour), waiter(time.Minute)
	for range 2 { // the second time after its lock was busy
		if m.IsPaced(exempt) {
			t.Error("the only waiter is paced")
		}
		_, err := m.Claim(t.Context(), exempt)
		f.must(err)
	}
	if !m.State().Paced {
		t.Fatal("polls are not paced, although the first waiter is expected to use up the budget")
	}

	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if _, err := m.Claim(ctx, next); err == nil && m.State().Paced {
		t.Error("a second waiter has got a permit while no poll could")
	}
}

func TestPool_wakes_at_the_end_of_a_token_debt_only_for_a_task_that_outranks_the_waiters(t *testing.T) {
	t.Parallel()
	longAgo, soon := time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	waiter := func(priority int, arrived time.Time) queuelimit.Task {
		return queuelimit.Task{Priority: priority, Arrived: arrived, HadPermit: true}
	}
	for name, test := range map[string]struct {
		last, next queuelimit.Task
		want       bool
	}{
		"a new task":             {last: waiter(3, longAgo), next: queuelimit.Task{Priority: 3}, want: true},
		"a more urgent waiter":   {last: waiter(3, longAgo), next: waiter(2, longAgo), want: true},
		"a less urgent new task": {last: waiter(3, longAgo), next: queuelimit.Task{Priority: 4}},
		"one of a crowd":         {last: waiter(1, longAgo), next: waiter(1, longAgo)},
		"only brief waits":       {last: waiter(3, soon), next: queuelimit.Task{Priority: 1}},
		"no waiters":             {last: queuelimit.Task{Priority: 3}, next: queuelimit.Task{Priority: 1}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, 10, redistest.Shared(t))
			f.base.TokensPerMinute = 60
			m := f.newPool(10)
			last, err := m.Claim(t.Context(), test.last)
			f.must(err)
			last.Spend(1000)
			go func() { _, _ = m.Claim(t.Context(), test.next) }()

			f.await("a claim in the debt", func() bool { return m.Claims() == 1 && m.State().Reason == limits.Budget })
			if wakes := m.WakesAtEndOfDebt(); wakes != test.want {
				t.Errorf("woken at the exact end: %v, want %v", wakes, test.want)
			}
		})
	}
}

// The alert TemporalRedisDenies has no other sign of this fault, because the worker takes no task that it could requeue.
func TestEach_denied_request_for_a_permit_is_counted(t *testing.T) {
	t.Parallel()
	master := redistest.Start(t)
	f := newFleet(t, 1, redistest.Shared(t), master)
	f.must(master.ControlClient(t).ACLSetUser(t.Context(), "default", "-@scripting").Err())
	m := f.newPool(1)
	go func() { _, _ = m.ReserveSlot(t.Context(), nil) }()

	failed := m.metrics.LockAcquire.WithLabelValues(telemetry.LockFailed)
	f.await("the metric counts two requests", func() bool { return testutil.ToFloat64(failed) >= 2 })
}
