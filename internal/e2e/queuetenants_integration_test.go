//go:build integration

package e2e

import (
	"context"
	"slices"
	"testing"
	"time"

	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/locking"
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

// fullQueue has a queue limit of 1, whose permit a filler holds. Its waiters wait for the lock that lease holds.
type fullQueue struct {
	*setup
	lease     *locking.Lease
	waiters   client.WorkflowRun
	endFiller func()
}

func newFullQueue(ctx context.Context, t *testing.T, waiters int) *fullQueue {
	t.Helper()
	q := &fullQueue{setup: limitedWorkers(t, 1, worker.Limit{Concurrency: 1})[0]}
	var order starts
	filling, endFiller := context.WithCancel(ctx)
	q.endFiller = endFiller
	q.startWorker(t, sdkworker.Options{EnableSessionWorker: true}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(runJobs)
		r.RegisterWorkflow(jobInASession)
		register(r, "job", func(ctx context.Context, name string) error {
			if name == "filler" {
				defer func() { <-filling.Done() }()
			}
			return order.note(ctx, name)
		})
	})
	q.lease = q.hold(ctx, t, q.queue)
	q.waiters = q.start(ctx, t, runJobs, jobsLike(job{Name: "waiter", Lock: q.queue}, waiters))
	q.untilAll(ctx, t, q.waiters, waiters, isStarted)
	q.start(ctx, t, runJobs, []job{{Name: "filler"}})
	testinfra.EventuallyContext(ctx, t, "the queue is full", func() bool { return slices.Contains(order.all(), "filler") })
	return q
}

// holder returns the task that holds the lock, or "".
func (q *fullQueue) holder(ctx context.Context, t *testing.T) string {
	t.Helper()
	locks, err := q.plugin.Locks(ctx)
	must(t, err)
	all, err := locks.List(ctx)
	must(t, err)
	at := slices.IndexFunc(all, func(h locking.Held) bool { return h.Resource == q.queue && h.Place == 0 })
	if at < 0 {
		return ""
	}
	return all[at].Owner.Task
}

func TestWaitersOnAFullQueueKeepTheirTurnButNotTheLock(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	q := newFullQueue(ctx, t, 4)
	must(t, q.lease.Release(ctx))
	holders := map[string]bool{}
	testinfra.EventuallyContext(ctx, t, "a waiter has had the lock, and has released it", func() bool {
		holder := q.holder(ctx, t)
		if holder != "" {
			holders[holder] = true
		}
		return holder == "" && len(holders) > 0
	})
	must(t, q.hold(ctx, t, q.queue).Release(ctx))
	if len(holders) > 1 {
		t.Errorf("%v have kept the lock idle in turn; want only the first", holders)
	}
	if requeued := q.pending(ctx, t, q.waiters, pastAttempt(1)); len(requeued) > 0 {
		t.Errorf("%d waiters were requeued to the end of the backlog", len(requeued))
	}
	q.endFiller()
	must(t, q.waiters.Get(ctx, nil))
}

// jobInASession runs a job in a session, whose task queue has no limit.
func jobInASession(ctx workflow.Context, j job) error {
	options := &workflow.SessionOptions{CreationTimeout: time.Minute, ExecutionTimeout: 10 * time.Minute}
	session, err := workflow.CreateSession(workflow.WithActivityOptions(ctx, attempts(withSpare)), options)
	if err != nil {
		return err
	}
	defer workflow.CompleteSession(session)
	return runJobs(session, []job{j})
}

func TestSessionDoesNotWaitBehindTheWaitersOfAFullQueue(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	q := newFullQueue(ctx, t, 1)
	must(t, q.lease.Release(ctx))
	must(t, q.run(ctx, t, jobInASession, job{Name: "in a session", Lock: q.queue}))
	if len(q.pending(ctx, t, q.waiters, pastAttempt(1))) > 0 {
		t.Error("the session got the lock only after the waiter was requeued")
	}
	q.endFiller()
	must(t, q.waiters.Get(ctx, nil))
}

func TestWaiterReturnsToTemporalIfItsQueueIsPaused(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	q := newFullQueue(ctx, t, 1)
	id := worker.LimitID{Kind: worker.QueueLimit, Name: q.queue}
	must(t, q.plugin.PauseLimit(ctx, id, worker.LimitChange{By: "alex"}))
	must(t, q.lease.Release(ctx))
	testinfra.Eventually(t, "the waiter is back in Temporal, long before LockWait", func() bool {
		return len(q.pending(ctx, t, q.waiters, pastAttempt(1))) > 0
	})
	q.endFiller()
	_, err := q.plugin.ResumeLimit(ctx, id, worker.ResumeOptions{})
	must(t, err)
	must(t, q.waiters.Get(ctx, nil))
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

	if n := len(spansNamed(spans.Ended(), "RunActivity:act")); n < 2 {
		t.Errorf("got %d spans of attempts; want those of the requeued attempt and of the last one", n)
	}
	for _, span := range spans.Ended() {
		if span.Status().Code == codes.Error {
			t.Errorf("the span %s has the status %v", span.Name(), span.Status())
		}
	}
	if !s.hasMetric(t, `redis_lock_acquire_total{outcome="contended"} 0`) {
		t.Error("a requeue counts as a lock attempt that has timed out")
	}
}
