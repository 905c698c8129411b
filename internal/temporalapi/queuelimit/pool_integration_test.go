//go:build integration

package queuelimit_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/redis/go-redis/v9"
	"go.temporal.io/api/enums/v1"
	"go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/temporalapi/queuelimit"
	"github.com/compozy/temporal-redis/internal/temporalapi/slotinfo"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func onEachDeployment(t *testing.T, concurrency int, test func(f *fleet)) {
	t.Parallel()
	t.Run("server", func(t *testing.T) {
		t.Parallel()
		test(newFleet(t, concurrency, redistest.Shared(t)))
	})
	t.Run("3 lock masters", func(t *testing.T) {
		t.Parallel()
		test(newFleet(t, concurrency, redistest.Shared(t), redistest.Start(t), redistest.Start(t), redistest.Start(t)))
	})
	t.Run("cluster", func(t *testing.T) {
		t.Parallel()
		seed := redistest.SharedCluster(t).Nodes()[0].Addr()
		test(newFleetOn(t, concurrency, func() redis.UniversalClient {
			client := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{seed}, ContextTimeoutEnabled: true})
			t.Cleanup(func() { _ = client.Close() })
			return client
		}))
	})
}

func TestPool_leaves_the_backlog_in_temporal_and_never_exceeds_the_limit(t *testing.T) {
	onEachDeployment(t, 4, func(f *fleet) {
		workers := f.startWorkers(3)
		complete := f.schedule(40)
		f.awaitRunning(4)
		f.wantStarted(4)
		if waiting := f.waiting.Load(); waiting > 3*4 { // those that arrived on polls from before the backlog
			f.Errorf("got %d attempts that wait in workers; want the backlog in Temporal", waiting)
		}
		inUse := 0.0
		for _, w := range workers {
			inUse += testutil.ToFloat64(w.metrics.QueuePermits)
		}
		complete()
		if most := f.mostRunning.Load(); most != 4 || inUse != 4 {
			f.Errorf("got at most %d running activities, and %v in the metric; want 4", most, inUse)
		}
	})
}

func TestOverride_starts_nothing_until_fewer_than_the_new_number_run(t *testing.T) {
	onEachDeployment(t, 6, func(f *fleet) {
		workers := f.startWorkers(3)
		complete := f.schedule(20)
		f.awaitRunning(6)
		f.must(f.admin.Set(f.Context(), f.id, limits.Values{Concurrency: 3}, alex))
		f.awaitState(workers, limits.Open, 3)
		for range 3 {
			f.finish <- struct{}{}
		}
		f.wantStarted(6)
		f.finish <- struct{}{}
		f.await("the next activity starts", func() bool { return f.started.Load() == 7 })

		f.must(f.admin.Set(f.Context(), f.id, limits.Values{Concurrency: 8}, alex))
		f.awaitRunning(8)
		complete()
	})
}

func TestPause_backoff_and_budget_stop_all_workers(t *testing.T) {
	t.Parallel()
	for reason, stop := range map[limits.Reason]func(*fleet, member){
		limits.Paused:  func(f *fleet, _ member) { f.must(f.admin.Pause(f.Context(), f.id, alex)) },
		limits.Backoff: func(_ *fleet, w member) { w.Backoff(time.Hour) },
		limits.Budget:  func(f *fleet, w member) { w.view.Spend(f.id.Name, f.base, 6000) },
	} {
		t.Run(string(reason), func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, 2, redistest.Shared(t))
			f.base.TokensPerMinute = 100
			workers := f.startWorkers(2)
			complete := f.schedule(10)
			f.awaitRunning(2)
			stop(f, workers[0])
			f.awaitState(workers, reason, 2)
			f.finish <- struct{}{}
			f.finish <- struct{}{}
			f.await("no permit is held", func() bool { return f.permitsHeld() == 0 })
			f.wantStarted(2)
			paused := workers[1].metrics.QueuePaused.WithLabelValues(f.id.Name, string(reason))
			f.await("the metric counts the pause", func() bool { return testutil.ToFloat64(paused) > 0 })
			budget, debt := testutil.ToFloat64(workers[1].metrics.QueueBudget), testutil.ToFloat64(workers[1].metrics.QueueDebt)
			if budget != 100 || (debt > 5000) != (reason == limits.Budget) {
				t.Errorf("got a budget of %v and a debt of %v in the metrics; want 100, and a debt only after Spend", budget, debt)
			}

			if reason != limits.Backoff { // nothing shortens that
				workers[1].view.Spend(f.id.Name, f.base, -6000)
				_, err := f.admin.Reset(f.Context(), f.id)
				f.must(err)
				complete()
			}
		})
	}
}

func TestIdle_worker_releases_its_permits_and_keeps_its_polls(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 2, redistest.Shared(t))
	f.startWorker(f.id.Name+"-idle", worker.Options{})
	// A poll opens with a permit. It keeps that for only a second, so a slow test would not see it in Redis.
	f.await("the idle worker polls", func() bool {
		queue, err := f.temporal.DescribeTaskQueue(f.Context(), f.id.Name+"-idle", enums.TASK_QUEUE_TYPE_ACTIVITY)
		f.must(err)
		return len(queue.GetPollers()) > 0
	})
	f.startWorkers(1)
	f.await("all polls are idle", func() bool { return f.permitsHeld() == 0 })
	complete := f.schedule(10)
	f.awaitRunning(2)
	complete()
}

// The tests below play the SDK's part.

func (f *fleet) reserve(m member) *worker.SlotPermit {
	f.Helper()
	ctx, cancel := context.WithTimeout(f.Context(), testTimeout)
	defer cancel()
	slot, err := m.ReserveSlot(ctx, nil)
	f.must(err)
	return slot
}

func (f *fleet) wantNoPoll(m member) {
	f.Helper()
	ctx, cancel := context.WithTimeout(f.Context(), 200*time.Millisecond)
	defer cancel()
	if _, err := m.ReserveSlot(ctx, nil); !errors.Is(err, context.DeadlineExceeded) {
		f.Fatalf("got %v; want no poll", err)
	}
}

func (f *fleet) claim(m member) *queuelimit.Permit {
	f.Helper()
	ctx, cancel := context.WithTimeout(f.Context(), testTimeout)
	defer cancel()
	permit, err := m.Claim(ctx, queuelimit.Task{Scheduled: time.Now()})
	f.must(err)
	return permit
}

// infoOf returns what the SDK passes for a slot that a task uses.
func infoOf(slot *worker.SlotPermit) worker.SlotReleaseInfo {
	return slotinfo.New(nil, slot, slotinfo.TaskProcessed)
}

func TestFirst_poll_of_a_worker_has_a_permit(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, redistest.Shared(t))
	var permit *queuelimit.Permit
	f.await("a new worker's poll has a permit", func() bool { // after a stall of a second, the poll has released it
		m := f.newPool(1)
		f.reserve(m)
		permit = m.TryClaim(queuelimit.Task{})
		return permit != nil
	})
	permit.Release()
}

func TestPoll_without_a_permit_keeps_its_worker_from_opening_another(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 5, redistest.Shared(t))
	m := f.newPool(2)
	idle := f.reserve(m)
	f.await("the poll has released its permit", func() bool { return f.permitsHeld() == 0 })
	f.wantNoPoll(m)
	if m.TryClaim(queuelimit.Task{}) != nil || m.TryReserveSlot(nil) != nil {
		t.Error("got a permit or an eager slot; want none")
	}
	m.MarkSlotUsed(infoOf(idle))
	f.claim(m)
	f.reserve(m) // the canceled reservation has returned the second inner slot
}

func TestPermit_of_a_hung_activity_is_released_once_and_its_slot_stays_in_use(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, redistest.Shared(t))
	hung, other := f.newPool(1), f.newPool(1)
	slot := f.reserve(hung)
	hung.MarkSlotUsed(infoOf(slot))
	permit := f.claim(hung)
	f.wantNoPoll(other)

	permit.Release()
	next := f.claim(other)
	permit.Release()
	if held, inUse := f.permitsHeld(), testutil.ToFloat64(hung.metrics.QueuePermits); held != 1 || inUse != 0 {
		t.Errorf("got %d permits, and %v in the first worker's metric; want 1 and 0", held, inUse)
	}
	next.Release()
	f.wantNoPoll(hung)
	hung.ReleaseSlot(infoOf(slot))
	f.reserve(hung)
}

func TestStopping_worker_keeps_only_the_permits_of_its_activities(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 5, redistest.Shared(t))
	m := f.newPool(10)
	f.claim(m)
	f.reserve(m)
	m.StopPolling()
	if m.TryClaim(queuelimit.Task{}) != nil {
		t.Error("got the permit of the open poll; want it released")
	}
	f.wantNoPoll(m)
	f.claim(m).Release() // a task that still arrives
	f.must(m.Close(t.Context()))
	if held := f.permitsHeld(); held != 1 {
		t.Errorf("got %d permits; want that of the running activity", held)
	}
	if _, err := m.Claim(t.Context(), queuelimit.Task{}); !errors.Is(err, queuelimit.ErrClosed) {
		t.Errorf("got %v; want ErrClosed", err)
	}
}

// deliver gives a poll a task, and returns when its attempt has a permit.
func (f *fleet) deliver(m member, poll *worker.SlotPermit, age time.Duration) *queuelimit.Permit {
	f.Helper()
	ctx, cancel := context.WithTimeout(f.Context(), testTimeout)
	defer cancel()
	m.MarkSlotUsed(infoOf(poll))
	permit, err := m.Claim(ctx, queuelimit.Task{Scheduled: time.Now().Add(-age)})
	f.must(err)
	return permit
}

// idlePoll returns a worker's first poll once it has released its permit.
func (f *fleet) idlePoll(m member) *worker.SlotPermit {
	f.Helper()
	poll := f.reserve(m)
	f.await("the poll has released its permit", func() bool { return f.permitsHeld() == 0 })
	return poll
}

func TestPoll_waits_for_a_permit_but_keeps_it_only_after_a_task_from_the_backlog(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, redistest.Shared(t))
	m := f.newPool(10)
	running := f.deliver(m, f.idlePoll(m), 0)
	f.wantNoPoll(m)
	running.Release()
	poll := f.reserve(m)
	if m.TryClaim(queuelimit.Task{}) != nil {
		t.Fatal("the poll has kept its permit without a backlog")
	}

	f.deliver(m, poll, time.Minute).Release()
	f.await("a poll has kept its permit", func() bool {
		poll := f.reserve(m)
		defer m.ReleaseSlot(infoOf(poll))
		return m.TryClaim(queuelimit.Task{}) != nil
	})
}

func TestIdle_poll_does_not_keep_its_worker_from_a_backlog(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 5, redistest.Shared(t))
	m := f.newPool(10)
	m.NotePollerGroups()
	f.idlePoll(m)
	ofAnotherGroup := f.reserve(m)
	f.deliver(m, ofAnotherGroup, time.Minute)
	f.reserve(m)
}

func TestNew_build_polls_during_a_pause_until_it_has_a_task(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 5, redistest.Shared(t))
	f.must(f.admin.Pause(f.Context(), f.id, alex))
	plain, build := f.newPool(10), f.newPool(10)
	build.UseVersioning("v2")
	build.ReleaseSlot(infoOf(f.reserve(build))) // an empty poll
	poll := f.reserve(build)
	build.MarkSlotUsed(infoOf(poll))
	if build.TryClaim(queuelimit.Task{}) != nil {
		t.Error("got a permit during the pause")
	}
	build.ReleaseSlot(infoOf(poll))
	f.wantNoPoll(build)
	f.wantNoPoll(plain)
}

func TestClaims_are_served_by_priority_and_then_by_age(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1, redistest.Shared(t))
	m := f.newPool(10)
	running := f.claim(m)
	now := time.Now()
	want := []queuelimit.Task{{Priority: 1, Scheduled: now}, {Priority: 3, Scheduled: now.Add(-time.Minute)}, {Priority: 3, Scheduled: now}}
	served := make(chan queuelimit.Task, len(want))
	for i, task := range slices.Backward(want) {
		go func() {
			permit, _ := m.Claim(t.Context(), task)
			served <- task
			permit.Release()
		}()
		f.await("the task waits", func() bool { return m.Claims() == len(want)-i })
	}
	running.Release()
	if got := []queuelimit.Task{<-served, <-served, <-served}; !slices.Equal(got, want) {
		t.Errorf("got the order %v; want %v", got, want)
	}
}

func TestPolls_of_all_workers_wait_for_the_tokens_that_a_pulled_task_will_spend(t *testing.T) {
	t.Parallel()
	for name, age := range map[string]time.Duration{"from a backlog": time.Minute, "without a backlog": 0} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFleet(t, 10, redistest.Shared(t))
			f.base.TokensPerMinute = 60
			m, other := f.newPool(10), f.newPool(10)
			first := f.deliver(m, f.idlePoll(m), age)
			first.Spend(10) // all that was saved up
			first.Release()

			f.deliver(m, f.reserve(m), age)
			f.await("the other worker knows", func() bool { return other.State().Paced })
			f.wantNoPoll(m)
			f.wantNoPoll(other)
			f.claim(other) // a task that has arrived needs only a permit
		})
	}
}

func TestPolls_wait_for_the_tokens_of_an_attempt_that_claims_another_permit(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 10, redistest.Shared(t))
	f.base.TokensPerMinute = 60
	m := f.newPool(10)
	first := f.claim(m)
	first.Spend(10) // all that was saved up
	first.Release()

	_, err := m.Claim(t.Context(), queuelimit.Task{HadPermit: true})
	f.must(err)
	if !m.State().Paced {
		t.Error("the worker may poll; want it to wait until the budget has earned the attempt's tokens")
	}
}
