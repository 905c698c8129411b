//go:build integration

package e2e

import (
	"context"
	"slices"
	"testing"

	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/worker"
)

// These tests have a queue limit together with locks or limits by name.

func TestQueueLimitIsNotKeptByTheWaitersForALock(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	const permits, n = 3, 6
	s := limitedWorkers(t, 1, worker.Limit{Concurrency: permits})[0]
	var order starts
	s.serveJobs(t, sdkworker.Options{}, order.note)

	lease := s.hold(ctx, t, s.queue)
	waiters := s.start(ctx, t, runJobs, jobsLike(job{Name: "locked", Lock: s.queue}, n))
	s.untilAll(ctx, t, waiters, n, isStarted) // more than there are permits
	must(t, s.run(ctx, t, runJobs, []job{{Name: "free"}}))
	must(t, lease.Release(ctx))
	must(t, waiters.Get(ctx, nil))
	if got := order.all(); len(got) != n+1 || got[0] != "free" {
		t.Errorf("got the order %v; want the job without a lock first", got)
	}
}

func TestWaiterForALockDoesNotOvertakeTheBacklogOfAFullQueue(t *testing.T) {
	t.Parallel()
	for name, getsLock := range map[string]bool{"it gets its lock": true, "it still waits": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			s := limitedWorkers(t, 1, worker.Limit{Concurrency: 1})[0]
			var order starts
			filling, endFiller := context.WithCancel(ctx)
			s.serveJobs(t, sdkworker.Options{WorkerActivitiesPerSecond: 1000}, func(ctx context.Context, name string) error {
				defer func() { <-filling.Done() }()
				return order.note(ctx, name)
			})

			lease := s.hold(ctx, t, s.queue)
			waiter := s.start(ctx, t, runJobs, []job{{Name: "waiter", Lock: s.queue}})
			s.untilWaitsFor(ctx, t, waiter)
			s.start(ctx, t, runJobs, []job{{Name: "filler"}})
			testinfra.EventuallyContext(ctx, t, "the queue is full", func() bool { return slices.Contains(order.all(), "filler") })
			if getsLock {
				must(t, lease.Release(ctx))
			}
			testinfra.Eventually(t, "the waiter is back in Temporal, long before LockWait", func() bool {
				return len(s.pending(ctx, t, waiter, pastAttempt(1))) > 0
			})
			endFiller()
			must(t, lease.Release(ctx))
			must(t, waiter.Get(ctx, nil))
		})
	}
}

func TestRequeueIsNeitherAnErrorNorATimeout(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	spans := tracetest.NewSpanRecorder()
	provider := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans))
	s := newSetup(t, redistest.Shared(t).URL(), tracedBy(provider), waitingForLocks(brief), requeueingAfter(brief))
	s.serve(t, sdkworker.Options{}, succeed)

	lease := s.hold(ctx, t, s.queue)
	run := s.start(ctx, t, callActivities, calls{Options: attempts(1), Lock: s.queue})
	s.untilPending(ctx, t, run, "the waiter is requeued", pastAttempt(1))
	must(t, lease.Release(ctx))
	must(t, run.Get(ctx, nil))

	for _, span := range spans.Ended() {
		if span.Status().Code == codes.Error {
			t.Errorf("the span %s has the status %v", span.Name(), span.Status())
		}
	}
	if !s.hasMetric(t, `redis_lock_acquire_total{outcome="contended"} 0`) {
		t.Error("a requeue counts as a lock attempt that has timed out")
	}
}
