//go:build integration && nightly

package e2e

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"uuid"

	"go.temporal.io/api/enums/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/worker"
)

// lock acquires the lock of a workflow.
func (s *setup) lock(ctx context.Context, t *testing.T, workflowID string) *locking.Lease {
	t.Helper()
	locks, err := s.plugin.Locks(ctx)
	must(t, err)
	lease, err := locks.Acquire(ctx, "default/"+workflowID, locking.WithWait(10*time.Second))
	must(t, err)
	t.Cleanup(func() { _ = lease.Release(context.Background()) })
	return lease
}

// untilContended waits until an activity has found its lock taken.
func (s *setup) untilContended(ctx context.Context, t *testing.T) {
	t.Helper()
	testinfra.EventuallyContext(ctx, t, "an activity waits for a lock", func() bool { return !s.hasMetric(t, "redis_lock_contention_total 0") })
}

// If a worker is killed while it holds the lock, the lease expires after the rest of its TTL. Then
// another worker gets the lock, and Temporal retries the lost activity.
func TestLeaseOfAKilledWorkerExpires(t *testing.T) {
	t.Parallel()
	const ttl = 2 * time.Second
	ctx := testContext(t)
	url := redistest.Start(t).URL()
	monitor := newMonitor(t)
	s := newSetup(t, url, func(o *worker.Options) {
		// Long waits would lengthen the timeout by which Temporal notices the dead worker.
		o.LockWait = 2 * ttl
		o.Pause.HoldFor = time.Second
	})
	// Another worker runs the workflow tasks: one that the killed worker had taken would be
	// lost for 10 s.
	s.serveWorkflows(t)
	workers := make(map[int]*os.Process)
	for range 2 { // with one slot, so that the killed worker has taken no other activity
		process := workerProcess{RedisURL: url, Queue: s.queue, Monitor: monitor.addr, Slots: 1, LockTTL: ttl}.start(t)
		workers[process.Pid] = process
	}
	run := s.start(ctx, t, callActivities, calls{
		N: 2, Options: workflow.ActivityOptions{StartToCloseTimeout: 4 * time.Second}, Policy: interceptors.Critical,
	})
	victim := monitor.next(ctx, t)
	must(t, workers[victim.pid].Kill())
	killed := time.Now()
	successor := monitor.next(ctx, t)
	if took := time.Since(killed); took > ttl+time.Second {
		t.Errorf("the next owner got the lock after %s; want at most the TTL and a second", took)
	}
	successor.release(t)
	again := monitor.next(ctx, t)
	again.release(t)
	must(t, run.Get(ctx, nil))
	if successor.pid == victim.pid || again.pid == victim.pid {
		t.Error("the killed process still runs activities")
	}
}

// An activity of an earlier run of the workflow can still hold the lock. The new run waits for
// it.
func TestNewRunWaitsForTheLockOfAnEarlierRun(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	monitor := newMonitor(t)
	s := newSetup(t, redistest.Start(t).URL(), func(o *worker.Options) { o.DefaultPolicy = interceptors.Critical })
	s.serve(t, sdkworker.Options{}, func(ctx context.Context) error { return section(ctx, monitor.addr) })
	id := newID()
	collect := s.watch(ctx, t, id)
	run := s.startWith(ctx, t, client.StartWorkflowOptions{ID: id}, callActivities, calls{Options: attempts(unlimited)})
	earlier := monitor.next(ctx, t)
	const firstWorkflowTaskCompleted = 4 // the id of that event
	_, err := s.client.ResetWorkflowExecution(ctx, &workflowservice.ResetWorkflowExecutionRequest{
		Namespace: "default", WorkflowExecution: executionOf(run),
		Reason: "test", WorkflowTaskFinishEventId: firstWorkflowTaskCompleted, RequestId: uuid.New().String(),
	})
	must(t, err)
	s.untilContended(ctx, t)
	if len(monitor.entered) > 0 {
		t.Error("the critical sections of both runs overlap")
	}
	earlier.release(t)
	monitor.next(ctx, t).release(t)
	must(t, s.client.GetWorkflow(ctx, id, "").Get(ctx, nil))

	newRunWaits := func(ev notifier.Event) bool {
		return ev.Status == notifier.StatusWaiting && ev.Reason == "lock" && ev.RunID != run.GetRunID()
	}
	if !slices.ContainsFunc(collect(), newRunWaits) {
		t.Error("the new run publishes no WAITING event")
	}
}

// blockedWorkflow is a workflow whose activity waits for a lock that the test holds. The
// activity has two attempts, of which the first fails.
type blockedWorkflow struct {
	*setup
	run     client.WorkflowRun
	worker  sdkworker.Worker
	lease   *locking.Lease
	entered atomic.Int32
}

func startBlocked(ctx context.Context, t *testing.T, s *setup) *blockedWorkflow {
	t.Helper()
	b := &blockedWorkflow{setup: s}
	b.worker = b.serveOne(t)
	id := newID()
	b.lease = b.lock(ctx, t, id)

	twice := compozyOptions
	twice.RetryPolicy = &temporal.RetryPolicy{MaximumAttempts: 2}
	twice.WaitForCancellation = true
	b.run = b.startWith(ctx, t, client.StartWorkflowOptions{ID: id}, callActivities, calls{Options: twice, Policy: interceptors.Critical})
	b.untilContended(ctx, t)
	return b
}

// serveOne starts a worker with one slot. When it stops, it has no open poll that could take
// the next attempt.
func (b *blockedWorkflow) serveOne(t *testing.T) sdkworker.Worker {
	t.Helper()
	return b.serve(t, sdkworker.Options{MaxConcurrentActivityExecutionSize: 1}, func(context.Context) error {
		runs := b.entered.Add(1)
		if runs == 1 {
			return errors.New("interrupted")
		}
		return nil
	})
}

// wantBothAttempts releases the lock, and fails if the wait has used an attempt.
func (b *blockedWorkflow) wantBothAttempts(ctx context.Context, t *testing.T) {
	t.Helper()
	if n := b.entered.Load(); n != 0 {
		t.Errorf("the activity's code ran %d times without the lock; want 0", n)
	}
	must(t, b.lease.Release(ctx))
	if err := b.run.Get(ctx, nil); err != nil || b.entered.Load() != 2 {
		t.Errorf("got %v after %d runs; want no error after 2", err, b.entered.Load())
	}
}

// The process may end as soon as its worker has stopped. By then the server must know that the
// attempt does not count.
func TestStopDuringALockWaitUsesNoAttempt(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	requested := make(chan struct{})
	passOn := make(chan struct{})
	request := sync.OnceFunc(func() { close(requested) })
	s := newSetup(t, redistest.Start(t).URL())
	s.beforeRequests(t, func(ctx context.Context, message any) error {
		if is[*workflowservice.UpdateActivityOptionsRequest](message) { // which allows one more attempt
			request()
			select {
			case <-passOn:
			case <-ctx.Done():
			}
		}
		return nil
	})
	b := startBlocked(ctx, t, s)

	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		b.worker.Stop()
	}()
	select {
	case <-requested:
	case <-ctx.Done():
		t.Fatal("the worker does not ask for one more attempt")
	}
	select {
	case <-stopped:
		t.Error("the worker stops before the server has allowed one more attempt")
	case <-time.After(time.Second):
	}
	close(passOn)
	<-stopped
	b.serveOne(t)
	b.wantBothAttempts(ctx, t)
}

// An overloaded server may let a request time out without executing it.
func TestRequeueThatTimesOutUsesNoAttempt(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL(), waitingForLocks(brief))
	var hasStalled atomic.Bool
	timedOut := make(chan struct{})
	s.beforeRequests(t, func(ctx context.Context, message any) error {
		update, _ := message.(*workflowservice.UpdateActivityOptionsRequest)
		isRequeue := slices.Contains(update.GetUpdateMask().GetPaths(), "retry_policy.maximum_attempts")
		if isRequeue && !hasStalled.Swap(true) {
			<-ctx.Done()
			close(timedOut)
		}
		return ctx.Err()
	})
	var code failing
	s.serve(t, sdkworker.Options{}, code.act)

	lease := s.hold(ctx, t, s.queue)
	run := s.start(ctx, t, callActivities, calls{Options: attempts(1), Lock: s.queue})
	select {
	case <-timedOut:
	case <-ctx.Done():
		t.Fatal("the worker does not ask for one more attempt")
	}
	must(t, lease.Release(ctx))
	code.wantRuns(ctx, t, run, 1)
}

// An operator's pause ends the wait for the lock, and that attempt does not count.
func TestOperatorPauseDuringALockWaitUsesNoAttempt(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	b := startBlocked(ctx, t, newSetup(t, redistest.Start(t).URL(), waitingForLocks(10*time.Minute)))
	b.pauseActivity(ctx, t, b.run)
	b.untilPending(ctx, t, b.run, "the wait ends", inState(enums.PENDING_ACTIVITY_STATE_PAUSED))
	b.unpauseActivity(ctx, t, b.run)
	b.wantBothAttempts(ctx, t)
}

// Workers learn of a cancellation from replies to heartbeats. This activity has no heartbeat
// timeout and sends none, so the plugin asks the server while it waits.
func TestCancellationEndsALockWait(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	const wait = 2 * time.Minute
	b := startBlocked(ctx, t, newSetup(t, redistest.Start(t).URL(), waitingForLocks(wait)))
	requested := time.Now()
	b.wantCancelEndsActivity(ctx, t, b.run)
	if took := time.Since(requested); took > wait/2 || b.entered.Load() != 0 {
		t.Errorf("the wait ended after %s and %d runs; want it soon, and no run", took, b.entered.Load())
	}
}

func (s *setup) wantCancelEndsActivity(ctx context.Context, t *testing.T, run client.WorkflowRun) {
	t.Helper()
	must(t, s.client.CancelWorkflow(ctx, run.GetID(), run.GetRunID()))
	if err := run.Get(ctx, nil); !temporal.IsCanceledError(err) {
		t.Errorf("got %v; want a cancellation", err)
	}
	if n := eventCounts(t, s.history(ctx, t, run))[enums.EVENT_TYPE_ACTIVITY_TASK_CANCELED]; n != 1 {
		t.Errorf("got %d canceled activities; want 1", n)
	}
}

// The plugin sends heartbeats while an attempt waits for its lock, and the server keeps only
// the last heartbeat's details. They must be those of the last attempt that ran the code.
func TestLongLockWaitsUseNoAttemptAndKeepHeartbeatDetails(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Start(t).URL(), func(o *worker.Options) {
		o.LockWait = 3 * time.Second
		o.RetryDelay = 10 * time.Millisecond // a heartbeat comes after 2 s
	})
	var entered atomic.Int32
	details := make(chan string, 1)
	s.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
		runs := entered.Add(1)
		if runs == 1 {
			activity.RecordHeartbeat(ctx, "page 7")
			return errors.New("interrupted")
		}
		var page string
		err := activity.GetHeartbeatDetails(ctx, &page)
		details <- page
		return err
	})
	twice := attempts(2)
	twice.HeartbeatTimeout = 4 * time.Second
	twice.RetryPolicy.InitialInterval = 3 * time.Second
	run := s.start(ctx, t, callActivities, calls{Options: twice, Policy: interceptors.Critical})
	s.untilPending(ctx, t, run, "the first attempt has failed", func(a *pendingActivity) bool { return a.GetLastFailure() != nil })
	lease := s.lock(ctx, t, run.GetID())
	s.untilPending(ctx, t, run, "three more attempts have waited without success", pastAttempt(4))
	if n := entered.Load(); n != 1 {
		t.Errorf("the user's code ran %d times without the lock; want 0", n-1)
	}
	must(t, lease.Release(ctx))
	must(t, run.Get(ctx, nil))
	if page := <-details; page != "page 7" || entered.Load() != 2 {
		t.Errorf("run %d continues from %q; want run 2 from page 7", entered.Load(), page)
	}
}
