//go:build integration && nightly

package e2e

import (
	"context"
	"errors"
	"runtime"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	activitypb "go.temporal.io/api/activity/v1"
	"go.temporal.io/api/enums/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/worker"
)

func TestUndocumented_WaitInTheCodeGetsMoreTimeWhileRedisHangs(t *testing.T) {
	t.Parallel()
	saveDuringAnOutage(t, func(p *faultproxy.Proxy) { p.BlackHole(faultproxy.ToServer) })
}

// The first attempt waits, and then runs into its timeout. The second has the options that the activity had
// before: the configured ones, or those that an operator has set during the wait.
func TestUndocumented_WaitLeavesTheNextAttemptItsOptions(t *testing.T) {
	t.Parallel()
	const configured = 4 * time.Second // far below the time that a waiter asks for
	for name, want := range map[string]time.Duration{"the configured": configured, "an operator's": configured + time.Second} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			s := newCuttable(t)
			atServer := make(chan time.Duration, 1)
			s.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
				if activity.GetInfo(ctx).Attempt == 1 {
					<-ctx.Done()
					return nil // too late
				}
				described, err := s.describe(ctx, activity.GetInfo(ctx).WorkflowExecution.ID, "")
				if err != nil {
					return err
				}
				atServer <- described.GetPendingActivities()[0].GetActivityOptions().GetStartToCloseTimeout().AsDuration()
				return nil
			})

			s.cut(ctx, t)
			options := attempts(2)
			options.StartToCloseTimeout = configured
			run := s.start(ctx, t, callActivities, calls{Options: options, Policy: needsRedis})
			s.untilWaiting(ctx, t, 1)
			if want != configured {
				s.updateActivity(ctx, t, run, &activitypb.ActivityOptions{StartToCloseTimeout: durationpb.New(want)}, "start_to_close_timeout")
			}
			s.untilPending(ctx, t, run, "the attempt has got more time", startToCloseAbove(30*time.Second))

			s.proxy.Heal()
			back := time.Now()
			must(t, run.Get(ctx, nil))
			if took := time.Since(back); took < want || took > 20*time.Second {
				t.Errorf("the first attempt timed out %v after its wait; want %v", took, want)
			}
			if got := <-atServer; got != want {
				t.Errorf("the second attempt has a start-to-close timeout of %v; want %v", got, want)
			}
		})
	}
}

func TestWaitForALockCountsAgainstScheduleToCloseOnly(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	s.serve(t, sdkworker.Options{MaxConcurrentActivityExecutionSize: 1}, succeed)
	startLockedOut := func(options workflow.ActivityOptions) (client.WorkflowRun, *locking.Lease) {
		id := newID()
		lease := s.lock(ctx, t, id)
		run := s.startWith(ctx, t, client.StartWorkflowOptions{ID: id}, callActivities, calls{Options: options, Policy: interceptors.Critical})
		return run, lease
	}
	startToCloseOnly := tightAttempt()
	startToCloseOnly.ScheduleToCloseTimeout = 0
	patient, lease := startLockedOut(startToCloseOnly)
	s.untilPending(ctx, t, patient, "the first activity waits", isStarted)

	bounded, _ := startLockedOut(tightAttempt())
	err := bounded.Get(ctx, nil)
	timeout, timedOut := errors.AsType[*temporal.TimeoutError](err)
	if !timedOut || timeout.TimeoutType() != enums.TIMEOUT_TYPE_SCHEDULE_TO_CLOSE {
		t.Errorf("got %v; want a schedule-to-close timeout", err)
	}

	must(t, lease.Release(ctx))
	must(t, patient.Get(ctx, nil))
}

// The outage is longer than schedule-to-close, after which the server retries no attempt that fails.
//
// Promise: waiters-move-on
func TestUndocumented_WaitResumesOnAnotherWorker(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		holdFor time.Duration
		stops   bool
	}{
		"the worker stops":                  {holdFor: time.Hour, stops: true},
		"the worker has waited for HoldFor": {holdFor: beyondTight + time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			s := newCuttable(t, func(o *worker.Options) { o.Pause.HoldFor, o.RetryDelay = test.holdFor, 200*time.Millisecond })
			var code succeeding
			s.serveWorkflows(t)
			first := s.serve(t, sdkworker.Options{DisableWorkflowWorker: true}, code.act)

			s.cut(ctx, t)
			run := s.start(ctx, t, callActivities, calls{Options: tightAttempt(), Policy: needsRedis})
			s.untilWaiting(ctx, t, 1)
			other := newSetup(t, s.directURL)
			other.queue = s.queue
			other.serve(t, sdkworker.Options{DisableWorkflowWorker: true}, code.act)
			if test.stops {
				<-time.After(beyondTight)
				first.Stop()
			}
			code.wantRuns(ctx, t, run, 1)
		})
	}
}

// Without the permission, an attempt waits for as long as its StartToCloseTimeout allows.
func TestWaitCountsAsOwnTimeIfTheServerDeniesUpdates(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newCuttable(t, func(o *worker.Options) { o.Pause.HoldFor = time.Second })
	s.beforeRequests(t, func(_ context.Context, request any) error {
		if is[*workflowservice.UpdateActivityOptionsRequest](request) {
			return status.Error(codes.PermissionDenied, "Request unauthorized.")
		}
		return nil
	})
	s.serve(t, sdkworker.Options{}, succeed)

	s.cut(ctx, t)
	enough := s.start(ctx, t, callActivities, calls{Options: attempts(1), Policy: needsRedis})
	err := s.run(ctx, t, callActivities, calls{Options: tightAttempt(), Policy: needsRedis})
	if !errors.As(err, new(*temporal.TimeoutError)) {
		t.Errorf("got %v for an activity with less time than the outage; want a timeout", err)
	}

	s.proxy.Heal()
	must(t, enough.Get(ctx, nil))
	if lines := logLines(s.log, "UpdateActivityOptions"); len(lines) != 1 {
		t.Errorf("got the log lines %q; want one", lines)
	}
}

// Without the plugin on its client, a worker cannot move the SDK's deadline. So it requeues attempts before that.
func TestWaitOnAWorkerWhoseClientLacksThePlugin(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newCuttable(t)
	s.client = newPlainSetup(t).client
	s.serve(t, sdkworker.Options{Plugins: []sdkworker.Plugin{s.plugin}}, succeed)

	s.cut(ctx, t)
	options := tightAttempt()
	options.ScheduleToCloseTimeout = 0
	run := s.start(ctx, t, callActivities, calls{Options: options, Policy: needsRedis})
	s.untilPending(ctx, t, run, "the only attempt is requeued", pastAttempt(1))

	s.proxy.Heal()
	must(t, run.Get(ctx, nil))
	if lines := logLines(s.log, "put the plugin in client.Options.Plugins"); len(lines) != 1 {
		t.Errorf("got the log lines %q; want one", lines)
	}
}

// Redis hangs when the code has ended and its lock is released. That takes longer than the code has left.
func TestResultIsKeptIfRedisHangsDuringTheLockRelease(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newCuttable(t)
	s.serve(t, sdkworker.Options{}, func(context.Context) error {
		<-time.After(tight - 2*time.Second)
		s.proxy.BlackHole(faultproxy.ToServer)
		return nil
	})
	must(t, s.run(ctx, t, callActivities, calls{Options: tightAttempt(), Policy: interceptors.Critical}))
}

// After schedule-to-close, the failure that requeues an attempt has to reach the server during the pause.
func TestWaitOutlastsAReportThatFails(t *testing.T) {
	t.Parallel()
	var reports atomic.Int32
	var failFirstReport requestHook = func(_ context.Context, request any) error {
		if !is[*workflowservice.RespondActivityTaskFailedRequest](request) {
			return nil
		}
		if reports.Add(1) > 1 {
			return nil
		}
		return status.Error(codes.Unavailable, "as planned")
	}
	ctx := testContext(t)
	s := newCuttable(t, func(o *worker.Options) { o.Pause.HoldFor = beyondTight })
	s.client = dialSetup(t, client.Options{Plugins: []client.Plugin{s.plugin, &dialing{option: failFirstReport.dialOption()}}}).client
	s.serve(t, sdkworker.Options{}, succeed)

	s.cut(ctx, t)
	run := s.start(ctx, t, callActivities, calls{Options: tightAttempt(), Policy: needsRedis})
	testinfra.EventuallyContext(ctx, t, "the report is repeated", func() bool { return reports.Load() > 1 })

	s.proxy.Heal()
	must(t, run.Get(ctx, nil))
}

// Temporal applies a rate when it dispatches a task, which was before the wait.
func TestActivitiesResumeAfterAnOutageAtTaskQueueActivitiesPerSecond(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newCuttable(t)
	const n, perSecond = 12, 4
	starts := make(chan time.Time, n)
	s.serve(t, sdkworker.Options{TaskQueueActivitiesPerSecond: perSecond}, func(context.Context) error {
		starts <- time.Now()
		return nil
	})

	s.cut(ctx, t)
	run := s.start(ctx, t, callActivities, calls{N: n, Options: compozyOptions, Policy: needsRedis})
	s.untilWaiting(ctx, t, n)
	<-time.After(time.Second) // shorter waits are not paced
	healed := time.Now()
	s.proxy.Heal()
	must(t, run.Get(ctx, nil))
	for i := range n {
		if after, earliest := (<-starts).Sub(healed), time.Duration(i)*time.Second/perSecond; after < earliest {
			t.Errorf("activity %d started %v after the outage; want at least %v", i+1, after, earliest)
		}
	}
}

func TestWaitOutlastsALostConnectionToTemporal(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newCuttable(t)
	var isCut atomic.Bool
	var lost atomic.Int32
	s.beforeRequests(t, func(_ context.Context, request any) error {
		if isCut.Load() && is[*workflowservice.RecordActivityTaskHeartbeatRequest](request) {
			lost.Add(1)
			return status.Error(codes.Unavailable, "as planned")
		}
		return nil
	})
	var code succeeding
	s.serve(t, sdkworker.Options{}, code.act)

	lease := s.hold(ctx, t, s.queue)
	run := s.start(ctx, t, callActivities, calls{Options: attempts(1), Lock: s.queue})
	s.untilPending(ctx, t, run, "the activity waits", hasWaited(2*time.Second))
	isCut.Store(true)
	must(t, lease.Release(ctx))
	testinfra.EventuallyContext(ctx, t, "the attempt has had no response for longer than it keeps a lock", func() bool { return lost.Load() > 10 })
	if code.runs.Load() > 0 {
		t.Error("the code has started without knowing whether it is still wanted")
	}
	isCut.Store(false)
	code.wantRuns(ctx, t, run, 1)
}

// A reset during a wait gives the activity its configured attempts, not those that workers have added.
func TestWaitThatIsResetKeepsTheAttemptLimit(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newCuttable(t, func(o *worker.Options) { o.Pause.HoldFor, o.RetryDelay = 3*time.Second, brief })
	var code failing
	s.serve(t, sdkworker.Options{}, code.act)

	s.cut(ctx, t)
	options := attempts(2)
	options.HeartbeatTimeout = 4 * time.Second // so that each attempt sends a heartbeat during its wait
	run := s.start(ctx, t, callActivities, calls{Options: options, Policy: needsRedis})
	s.untilPending(ctx, t, run, "the seventh attempt waits", func(a *pendingActivity) bool {
		return a.GetAttempt() == 7 && isStarted(a) && time.Since(a.GetLastStartedTime().AsTime()) > time.Second/2
	})
	s.resetActivity(ctx, t, run)
	s.untilPending(ctx, t, run, "the attempt after the reset begins", pastAttempt(1))

	s.proxy.Heal()
	code.wantRuns(ctx, t, run, 2)
}

// TestAThousandActivitiesWaitThroughAnOutageAndRunOnce logs the cost of waits. Run it alone to measure that.
func TestAThousandActivitiesWaitThroughAnOutageAndRunOnce(t *testing.T) {
	const n = 1000
	const measured = 80 * time.Second // with one round of requeues
	ctx := testContext(t)
	s := newCuttable(t)
	requests := countRequests[any](t, s.setup)
	var code succeeding
	s.serve(t, sdkworker.Options{}, code.act)

	s.cut(ctx, t)
	memoryBefore := memoryInUse()
	options := attempts(1)
	options.StartToCloseTimeout = 45 * time.Second
	var all []client.WorkflowRun
	for range n / 10 {
		all = append(all, s.start(ctx, t, callActivities, calls{N: 10, Options: options, Policy: needsRedis}))
	}
	for _, run := range all { // on a slow machine, the worker requeues the first ones before it gets the last
		s.untilAll(ctx, t, run, 10, func(a *pendingActivity) bool { return isStarted(a) || a.GetAttempt() > 1 })
	}

	megabytes := (memoryInUse() - memoryBefore) / 1e6
	requestsBefore := requests.Load()
	processorBefore := processorTime(t)
	<-time.After(measured)
	requestRate := float64(requests.Load()-requestsBefore) / measured.Seconds()
	percentOfACore := 100 * float64(processorTime(t)-processorBefore) / float64(measured)
	t.Logf("%d waiting attempts: %.0f requests a second, %.0f %% of a core, %d MB", n, requestRate, percentOfACore, megabytes)

	s.proxy.Heal()
	for _, run := range all {
		must(t, run.Get(ctx, nil))
	}
	if got := code.runs.Load(); got != n {
		t.Errorf("the code ran %d times; want %d", got, n)
	}
}

func memoryInUse() int64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapInuse + stats.StackInuse)
}

func processorTime(t *testing.T) time.Duration {
	t.Helper()
	var usage syscall.Rusage
	must(t, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
