//go:build integration && nightly

package e2e

import (
	"context"
	"slices"
	"testing"
	"time"

	"go.temporal.io/api/workflowservice/v1"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/worker"
)

func TestRateOfAQueueLimitCountsNoRequeues(t *testing.T) {
	t.Parallel()
	ctx, queue := testContext(t), newID()
	s := newSetup(t, redistest.Start(t).URL(), limitingQueue(queue, 10), waitingForLocks(brief), requeueingAfter(brief))
	s.queue = queue
	s.serveJobs(t, sdkworker.Options{}, new(starts).note)
	s.hold(ctx, t, "stuck")
	s.start(ctx, t, runJobs, jobsLike(job{Name: "requeued", Lock: "stuck"}, 3))

	rates := make(map[string]float64)
	testinfra.EventuallyContext(ctx, t, "both rates are known", func() bool {
		<-time.After(time.Second) // a rate needs starts at different times
		must(t, s.run(ctx, t, runJobs, []job{{Name: "call", Limits: map[string]int{"tenant": 1}}}))
		all, err := s.plugin.Limits(ctx)
		must(t, err)
		for _, limit := range all {
			rates[limit.Name] = limit.StartsPerMinute
		}
		return rates["tenant"] > 0 && rates[queue] > 0
	})
	if rates[queue] > 1.5*rates["tenant"] {
		t.Errorf("got the rates %v; want the same for the queue as for its only tenant that runs", rates)
	}
}

// Together the jobs take much longer than one of them may wait in the worker.
func TestWaitersThatCannotBeRequeuedLeaveTheBacklogInTemporal(t *testing.T) {
	t.Parallel()
	ctx, queue := testContext(t), newID()
	s := newSetup(t, redistest.Shared(t).URL(), limitingQueue(queue, 2), func(o *worker.Options) { o.Pause.Attempts = interceptors.Off })
	s.queue = queue
	s.serveJobs(t, sdkworker.Options{}, func(context.Context, string) error {
		<-time.After(300 * time.Millisecond)
		return nil
	})
	options := attempts(1)
	options.StartToCloseTimeout = 10 * time.Second
	must(t, s.run(ctx, t, runJobs, jobsLike(job{Name: "locked", Lock: queue, Options: &options}, 50)))
}

func TestBriefWaitForALockKeepsTheTurnOnAFullQueue(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := limitedWorkers(t, 1, worker.Limit{Concurrency: 1})[0]
	var order starts
	s.serveJobs(t, sdkworker.Options{}, func(ctx context.Context, name string) error {
		defer func() { <-time.After(3 * time.Second) }() // so permits are scarce
		return order.note(ctx, name)
	})
	lease := s.hold(ctx, t, s.queue)
	s.start(ctx, t, runJobs, []job{{Name: "filler"}})
	testinfra.EventuallyContext(ctx, t, "the queue is full", func() bool { return len(order.all()) > 0 })
	waiter := s.start(ctx, t, runJobs, []job{{Name: "waiter", Lock: s.queue}})
	s.untilWaitsFor(ctx, t, waiter)

	lockIsFree := time.After(700 * time.Millisecond)
	later := s.start(ctx, t, runJobs, []job{{Name: "later"}})
	<-lockIsFree
	must(t, lease.Release(ctx))
	must(t, waiter.Get(ctx, nil))
	must(t, later.Get(ctx, nil))
	if got, want := order.all(), []string{"filler", "waiter", "later"}; !slices.Equal(got, want) {
		t.Errorf("got the order %v; want %v", got, want)
	}
}

func TestWaiterStaysInTheWorkerWhileTheBudgetIsInDebt(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := limitedWorkers(t, 1, worker.Limit{Concurrency: 2, TokensPerMinute: 60})[0]
	requeues := countRequests[*workflowservice.RespondActivityTaskFailedRequest](t, s)
	s.serveJobs(t, sdkworker.Options{}, func(ctx context.Context, _ string) error { return activities.Spend(ctx, 18) }) // 10 are saved up
	lease := s.hold(ctx, t, s.queue)
	waiter := s.start(ctx, t, runJobs, []job{{Name: "waiter", Lock: s.queue}})
	s.untilWaitsFor(ctx, t, waiter)
	must(t, s.run(ctx, t, runJobs, []job{{Name: "spender"}}))

	must(t, lease.Release(ctx))
	must(t, waiter.Get(ctx, nil))
	if n := requeues.Load(); n > 0 {
		t.Errorf("got %d requeues; want none", n)
	}
}

func TestLockIsNotKeptBehindAWaiterThatCannotStart(t *testing.T) {
	t.Parallel()
	ctx, queue := testContext(t), newID()
	s := newSetup(t, redistest.Shared(t).URL(), waitingForLocks(time.Hour), func(o *worker.Options) {
		o.QueueLimits = map[string]worker.Limit{queue: {Concurrency: 3, TokensPerMinute: 60}}
	})
	s.queue = queue
	running, mayEnd := make(chan struct{}), make(chan struct{})
	s.serveJobs(t, sdkworker.Options{}, func(ctx context.Context, _ string) error {
		close(running)
		<-mayEnd
		return activities.Spend(ctx, 3600) // so no other job starts
	})
	shared := map[string]int{queue + "-shared": 1}
	s.start(ctx, t, runJobs, []job{{Name: "spender", Limits: shared}})
	<-running
	options := attempts(1)
	options.StartToCloseTimeout = time.Hour
	for _, lock := range []string{queue + "-first", queue + "-second"} {
		s.untilWaitsFor(ctx, t, s.start(ctx, t, runJobs, []job{{Name: "waiter", Lock: lock, Limits: shared, Options: &options}}))
	}

	close(mayEnd)
	s.hold(ctx, t, queue+"-second")
}

func TestWorkersRateIsNotTakenForAFullQueue(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := limitedWorkers(t, 1, worker.Limit{Concurrency: 10})[0]
	requeues := countRequests[*workflowservice.RespondActivityTaskFailedRequest](t, s)
	s.serveJobs(t, sdkworker.Options{WorkerActivitiesPerSecond: 0.5}, new(starts).note)
	lease := s.hold(ctx, t, s.queue)
	run := s.start(ctx, t, runJobs, jobsLike(job{Name: "locked", Lock: s.queue}, 2))
	s.untilAll(ctx, t, run, 2, isStarted)
	<-time.After(4 * time.Second) // only attempts that have waited are paced
	must(t, lease.Release(ctx))
	must(t, run.Get(ctx, nil))
	if n := requeues.Load(); n > 0 {
		t.Errorf("got %d requeues; want none, since the queue has free permits", n)
	}
}
