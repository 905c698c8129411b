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

	"github.com/google/uuid"
	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/api/enums/v1"
	workflowpb "go.temporal.io/api/workflow/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"
	"google.golang.org/grpc"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/worker"
)

// If a worker is killed while it holds the lock, the lease ends after the rest of its TTL. Then
// another worker gets the lock, and Temporal retries the lost activity.
func TestLeaseOfAKilledWorkerExpires(t *testing.T) {
	t.Parallel()
	const ttl = 2 * time.Second
	ctx, url, d := testContext(t), redistest.Start(t).URL(), newMonitor(t)
	s := newSetup(t, url, func(o *worker.Options) {
		// Temporal notices a dead worker later by these two: they lengthen the time-out.
		o.LockWait, o.Pause.HoldFor = 2*ttl, time.Second
	})
	// Another worker runs the workflow tasks: one that the killed worker had taken would be
	// lost for 10 s.
	s.serveWorkflows(t)
	workers := make(map[int]*os.Process)
	for range 2 { // with one slot, so that the killed worker has taken no other activity
		process := workerProcess{RedisURL: url, Queue: s.queue, Monitor: d.addr, Slots: 1, LockTTL: ttl}.start(t)
		workers[process.Pid] = process
	}
	run := s.start(ctx, t, callActivities, calls{
		N: 2, Options: workflow.ActivityOptions{StartToCloseTimeout: 4 * time.Second}, Policy: interceptors.Critical,
	})
	victim := d.next(ctx, t)
	must(t, workers[victim.pid].Kill())
	killed := time.Now()
	successor := d.next(ctx, t)
	if took := time.Since(killed); took > ttl+time.Second {
		t.Errorf("the next owner got the lock after %s; want at most the TTL and a second", took)
	}
	successor.release(t)
	again := d.next(ctx, t)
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
	ctx, d := testContext(t), newMonitor(t)
	s := newSetup(t, redistest.Start(t).URL(), func(o *worker.Options) { o.DefaultPolicy = interceptors.Critical })
	s.serve(t, sdkworker.Options{}, func(ctx context.Context) error { return section(ctx, d.addr) })
	id := newID()
	collect := s.watch(ctx, t, id)
	run := s.startWith(ctx, t, client.StartWorkflowOptions{ID: id}, callActivities, calls{Options: attempts(0)})
	earlier := d.next(ctx, t)
	if _, err := s.client.ResetWorkflowExecution(ctx, &workflowservice.ResetWorkflowExecutionRequest{
		Namespace: "default", WorkflowExecution: &commonpb.WorkflowExecution{WorkflowId: id, RunId: run.GetRunID()},
		Reason: "test", WorkflowTaskFinishEventId: 4, RequestId: uuid.NewString(),
	}); err != nil {
		t.Fatal(err)
	}
	eventually(ctx, t, "the new run waits for the lock", func() bool { return !s.hasMetric(t, "redis_lock_contention_total 0") })
	if len(d.entered) > 0 {
		t.Error("the critical sections of both runs overlap")
	}
	earlier.release(t)
	d.next(ctx, t).release(t)
	must(t, s.client.GetWorkflow(ctx, id, "").Get(ctx, nil))
	if !slices.ContainsFunc(collect(), func(ev notifier.Event) bool {
		return ev.Status == notifier.StatusWaiting && ev.Reason == "lock" && ev.RunID != run.GetRunID()
	}) {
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

func startBlocked(ctx context.Context, t *testing.T, lockWait time.Duration, dial ...grpc.DialOption) *blockedWorkflow {
	t.Helper()
	l := &blockedWorkflow{setup: newSetup(t, redistest.Start(t).URL(), func(o *worker.Options) {
		o.LockWait = lockWait
	}, dial...)}
	l.worker = l.serveOne(t)
	id := newID()
	l.lease = l.lock(ctx, t, id)
	twice := compozyOptions
	twice.RetryPolicy, twice.WaitForCancellation = &temporal.RetryPolicy{MaximumAttempts: 2}, true
	l.run = l.startWith(ctx, t, client.StartWorkflowOptions{ID: id}, callActivities, calls{Options: twice, Policy: interceptors.Critical})
	eventually(ctx, t, "the activity waits for the lock", func() bool {
		return !l.hasMetric(t, "redis_lock_contention_total 0")
	})
	return l
}

// serveOne starts a worker with one slot. When it stops, it has no open poll that could take
// the next attempt.
func (l *blockedWorkflow) serveOne(t *testing.T) sdkworker.Worker {
	t.Helper()
	return l.serve(t, sdkworker.Options{MaxConcurrentActivityExecutionSize: 1}, func(context.Context) error {
		if l.entered.Add(1) == 1 {
			return errors.New("interrupted")
		}
		return nil
	})
}

// wantBothAttempts releases the lock, and fails if the wait has used an attempt.
func (l *blockedWorkflow) wantBothAttempts(ctx context.Context, t *testing.T) {
	t.Helper()
	if n := l.entered.Load(); n != 0 {
		t.Errorf("the activity's code ran %d times without the lock; want 0", n)
	}
	must(t, l.lease.Release(ctx))
	if err := l.run.Get(ctx, nil); err != nil || l.entered.Load() != 2 {
		t.Errorf("got %v after %d runs; want no error after 2", err, l.entered.Load())
	}
}

// The process may end as soon as its worker has stopped. By then the server must know that the
// attempt does not count.
func TestStopDuringALockWaitUsesNoAttempt(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	requested, passOn := make(chan struct{}), make(chan struct{})
	request := sync.OnceFunc(func() { close(requested) })
	l := startBlocked(ctx, t, 0, beforeRequests(func(ctx context.Context, message any) {
		if _, is := message.(*workflowservice.UpdateActivityOptionsRequest); is { // which allows one more attempt
			request()
			select {
			case <-passOn:
			case <-ctx.Done():
			}
		}
	}))
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		l.worker.Stop()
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
	l.serveOne(t)
	l.wantBothAttempts(ctx, t)
}

// An operator's pause ends the wait for the lock, and that attempt does not count.
func TestOperatorPauseDuringALockWaitUsesNoAttempt(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	l := startBlocked(ctx, t, 10*time.Minute)
	operator, execution := l.client.WorkflowService(), &commonpb.WorkflowExecution{WorkflowId: l.run.GetID()}
	_, err := operator.PauseActivity(ctx, &workflowservice.PauseActivityRequest{
		Namespace: "default", Execution: execution, Activity: &workflowservice.PauseActivityRequest_Type{Type: "act"},
	})
	must(t, err)
	l.untilPending(ctx, t, l.run, "the wait ends", func(a *workflowpb.PendingActivityInfo) bool {
		return a.GetState() == enums.PENDING_ACTIVITY_STATE_PAUSED
	})
	_, err = operator.UnpauseActivity(ctx, &workflowservice.UnpauseActivityRequest{
		Namespace: "default", Execution: execution, Activity: &workflowservice.UnpauseActivityRequest_Type{Type: "act"},
	})
	must(t, err)
	l.wantBothAttempts(ctx, t)
}

// Workers learn of a cancellation from replies to heartbeats. This activity has no heartbeat
// time-out and sends none, so the plugin asks the server while it waits.
func TestCancellationEndsALockWait(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	const wait = 2 * time.Minute
	l := startBlocked(ctx, t, wait)
	requested := time.Now()
	l.cancelActivity(ctx, t, l.run)
	if took := time.Since(requested); took > wait/2 || l.entered.Load() != 0 {
		t.Errorf("the wait ended after %s and %d runs; want it soon, and no run", took, l.entered.Load())
	}
}

func (s *setup) cancelActivity(ctx context.Context, t *testing.T, run client.WorkflowRun) {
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
// the last heartbeat's details. They must be those of the author's last attempt.
func TestLongLockWaitsUseNoAttemptAndKeepHeartbeatDetails(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Start(t).URL(), func(o *worker.Options) {
		o.LockWait, o.RetryDelay = 3*time.Second, 10*time.Millisecond // a heartbeat comes after 2 s
	})
	var entered atomic.Int32
	details := make(chan string, 1)
	s.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
		if entered.Add(1) == 1 {
			activity.RecordHeartbeat(ctx, "page 7")
			return errors.New("interrupted")
		}
		var page string
		err := activity.GetHeartbeatDetails(ctx, &page)
		details <- page
		return err
	})
	twice := attempts(2)
	twice.HeartbeatTimeout, twice.RetryPolicy.InitialInterval = 4*time.Second, 3*time.Second
	run := s.start(ctx, t, callActivities, calls{Options: twice, Policy: interceptors.Critical})
	s.untilPending(ctx, t, run, "the first attempt has failed", func(a *workflowpb.PendingActivityInfo) bool { return a.GetLastFailure() != nil })
	lease := s.lock(ctx, t, run.GetID())
	s.untilPending(ctx, t, run, "three more attempts have waited without success", func(a *workflowpb.PendingActivityInfo) bool {
		return a.GetAttempt() > 4
	})
	if n := entered.Load(); n != 1 {
		t.Errorf("the author's code ran %d times without the lock; want 0", n-1)
	}
	must(t, lease.Release(ctx))
	must(t, run.Get(ctx, nil))
	if page := <-details; page != "page 7" || entered.Load() != 2 {
		t.Errorf("run %d continues from %q; want run 2 from page 7", entered.Load(), page)
	}
}
