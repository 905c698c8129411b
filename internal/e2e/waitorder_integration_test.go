//go:build integration

package e2e

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
)

// Promise: waiters-by-priority
func TestWaitersStartByPriorityThenByAge(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	var order starts
	s.serveJobs(t, sdkworker.Options{}, order.note)

	lease := s.hold(ctx, t, s.queue)
	batch := s.start(ctx, t, runJobs, jobsLike(job{Name: "batch", Lock: s.queue, Priority: 5}, 4))
	s.untilAll(ctx, t, batch, 4, isStarted)
	urgent := s.start(ctx, t, runJobs, []job{{Name: "urgent", Lock: s.queue, Priority: 1}})
	s.untilAll(ctx, t, urgent, 1, hasWaited(time.Second))
	must(t, lease.Release(ctx))

	must(t, errors.Join(batch.Get(ctx, nil), urgent.Get(ctx, nil)))
	if got, want := order.all(), []string{"urgent", "batch0", "batch1", "batch2", "batch3"}; !slices.Equal(got, want) {
		t.Errorf("got the order %v; want %v", got, want)
	}
}

// The lock is stuck at first, so the delays are far too long for the quick jobs that follow.
func TestUndocumented_WaitersWhoseTurnIsFarOffWaitInTemporal(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	var order starts
	s.serveJobs(t, sdkworker.Options{}, order.note)

	lease := s.hold(ctx, t, s.queue)
	near := s.start(ctx, t, runJobs, jobsLike(job{Name: "near", Lock: s.queue, Options: new(attempts(withSpare))}, 10))
	s.untilAll(ctx, t, near, 10, hasWaited(3*time.Second))
	const far = 30
	run := s.start(ctx, t, runJobs, jobsLike(job{Name: "far", Lock: s.queue, Options: new(attempts(withSpare))}, far))
	wasRequeued := func(a *pendingActivity) bool { return a.GetLastFailure().GetApplicationFailureInfo() != nil } // unlike a lost task
	s.untilAll(ctx, t, run, far, wasRequeued)
	var lastDue time.Time
	for _, a := range s.pending(ctx, t, run, wasRequeued) {
		if want := "waiting for lock " + s.queue + "; not an error, and not counted as an attempt"; a.GetLastFailure().GetMessage() != want {
			t.Errorf("Temporal shows %q; want %q", a.GetLastFailure().GetMessage(), want)
		}
		if due := a.GetScheduledTime().AsTime(); due.After(lastDue) {
			lastDue = due
		}
	}

	must(t, lease.Release(ctx))
	must(t, errors.Join(near.Get(ctx, nil), run.Get(ctx, nil)))
	if time.Until(lastDue) < 10*time.Second {
		t.Errorf("the last job was due in %v when all had run; want it to have been woken long before", time.Until(lastDue))
	}
	waits := make(map[string]int)
	for _, ev := range s.events(ctx, t, run.GetID()) {
		if ev.Status == notifier.StatusWaiting && ev.Wait.WorkflowID == "" {
			waits[ev.TaskID]++
		}
	}
	if len(waits) != far {
		t.Errorf("%d jobs have published WAITING; want %d", len(waits), far)
	}
}

func TestWaiterPublishesOnceHoweverOftenItIsRequeued(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL(), waitingForLocks(brief), requeueingAfter(brief))
	var order starts
	s.serveJobs(t, sdkworker.Options{}, order.note)

	lease := s.hold(ctx, t, s.queue)
	run := s.start(ctx, t, runJobs, []job{{Name: "waiter", Lock: s.queue}})
	s.untilPending(ctx, t, run, "three attempts were requeued", pastAttempt(3))
	must(t, lease.Release(ctx))
	waits := slices.DeleteFunc(s.events(ctx, t, run.GetID()), func(ev notifier.Event) bool { return ev.Status != notifier.StatusWaiting })
	if len(waits) != 1 {
		t.Errorf("got the events %+v; want one", waits)
	}
	if !s.hasMetric(t, "redis_activity_lock_wait_seconds_count 1") {
		t.Error("the wait is not observed once, over all its requeues")
	}
}

// Promise: no-permit-while-waiting
func TestTenantAtItsLimitLeavesTheSharedPermitsToOthers(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	otherHasRun := make(chan struct{})
	s.serveJobs(t, sdkworker.Options{}, func(ctx context.Context, name string) error {
		if name == "other" {
			close(otherHasRun)
		}
		select {
		case <-otherHasRun:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	of := func(tenant string) map[string]int {
		return map[string]int{s.queue + "/anthropic": 3, s.queue + "/tenant/" + tenant: 1}
	}
	busy := s.start(ctx, t, runJobs, jobsLike(job{Name: "busy", Limits: of("a")}, 5))
	s.untilAll(ctx, t, busy, 5, hasWaited(time.Second/2))
	must(t, s.run(ctx, t, runJobs, []job{{Name: "other", Limits: of("b")}}))
	must(t, busy.Get(ctx, nil))
}

// Waiters stand in the lines of both limits, on two workers, and each needs what the others get.
func TestWaitersForTwoFullLimitsAllRun(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	seen := newOverlaps(2)
	url := redistest.Shared(t).URL()
	s, other := newSetup(t, url), newSetup(t, url)
	other.queue = s.queue
	for _, each := range []*setup{s, other} {
		each.serveJobs(t, sdkworker.Options{}, func(ctx context.Context, _ string) error { return seen.charge(ctx, payment{}) })
	}
	must(t, s.run(ctx, t, runJobs, jobsLike(job{Name: "job", Limits: map[string]int{s.queue + "/a": 2, s.queue + "/b": 2}}, 20)))
	if seen.all.most != 2 {
		t.Errorf("%d jobs ran concurrently; want 2", seen.all.most)
	}
}

func TestWaitDoesNotLengthenTheBackoff(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL(), waitingForLocks(brief), requeueingAfter(brief))
	s.serveJobs(t, sdkworker.Options{}, func(ctx context.Context, _ string) error {
		if activity.GetInfo(ctx).Attempt == 1 {
			return errors.New("the provider is overloaded")
		}
		return nil
	})
	options := attempts(2)
	options.RetryPolicy = &temporal.RetryPolicy{InitialInterval: 100 * time.Millisecond, BackoffCoefficient: 1000, MaximumInterval: time.Hour}

	lease := s.hold(ctx, t, s.queue)
	run := s.start(ctx, t, runJobs, []job{{Name: "call", Lock: s.queue, Options: &options}})
	s.untilPending(ctx, t, run, "two attempts were requeued", pastAttempt(2))
	must(t, lease.Release(ctx))
	must(t, run.Get(ctx, nil)) // the server's own backoff would be an hour
}

func limitedWithoutPause(ctx workflow.Context, limit string) error {
	ctx = interceptors.WithPolicy(ctx, interceptors.Policy{Pause: interceptors.Off})
	return runJobs(ctx, []job{{Name: "call", Limits: map[string]int{limit: 1}}})
}

func TestLimitWithThePolicyPauseOffFailsInAnOutage(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newCuttable(t)
	var order starts
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(limitedWithoutPause)
		register(r, "job", order.note)
	})
	s.cut(ctx, t)
	if err := s.run(ctx, t, limitedWithoutPause, s.queue); err == nil || ctx.Err() != nil {
		t.Errorf("got %v; want the activity to fail", err)
	}
}

func parentWithLimit(ctx workflow.Context) error {
	ctx = interceptors.WithLimit(ctx, "provider", 1)
	for range 2 {
		if err := workflow.ExecuteChildWorkflow(ctx, runJobs, []job(nil)).Get(ctx, nil); err != nil {
			return err
		}
	}
	return nil
}

func TestChildWorkflowOfALimitedContextIsLoggedOnce(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newCuttable(t)
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(parentWithLimit)
		r.RegisterWorkflow(runJobs)
	})
	must(t, s.run(ctx, t, parentWithLimit))
	if lines := logLines(s.log, "does not inherit"); len(lines) != 1 {
		t.Errorf("got the log lines %q; want one", lines)
	}
}
