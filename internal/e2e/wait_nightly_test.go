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
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// Promise: Calls of the plugin's stores in your activity wait for Redis, and get more time
func TestWaitInTheCodeGetsMoreTime(t *testing.T) {
	t.Parallel()
	for name, begin := range map[string]func(*faultproxy.Proxy){
		"Redis is gone": (*faultproxy.Proxy).ResetCommands,
		"Redis hangs":   func(p *faultproxy.Proxy) { p.BlackHole(faultproxy.ToServer) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, s := testContext(t), newCuttable(t, func(o *worker.Options) { o.Redis.ReadTimeout = tight + time.Second })
			s.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
				begin(s.proxy)
				time.AfterFunc(tight+2*time.Second, s.proxy.Heal)
				_, err := activities.SaveConfigs(ctx, redisstate.Entry{ID: newID(), Value: 1})
				return err
			})
			options := once()
			options.HeartbeatTimeout = tight
			must(t, s.start(ctx, t, callActivities, calls{Options: options}).Get(ctx, nil))
		})
	}
}

// The first attempt waits, and then runs into its time-out. The second has the options that the activity had
// before: the author's, or those that an operator has set during the wait.
func TestWaitLeavesTheNextAttemptItsOptions(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]time.Duration{"the author's": tight, "an operator's": tight + time.Second} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, s := testContext(t), newCuttable(t, nil)
			atServer := make(chan time.Duration, 1)
			s.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
				if activity.GetInfo(ctx).Attempt == 1 {
					<-ctx.Done()
					return nil // too late
				}
				atServer <- pendingOf(ctx).GetActivityOptions().GetStartToCloseTimeout().AsDuration()
				return nil
			})
			s.cut(ctx, t)
			options := attempts(2)
			options.StartToCloseTimeout = tight
			run := s.start(ctx, t, callActivities, calls{Options: options, Policy: needsRedis})
			s.untilWaiting(ctx, t, 1)
			if want != tight {
				s.update(ctx, t, run, &activitypb.ActivityOptions{StartToCloseTimeout: durationpb.New(want)}, "start_to_close_timeout")
			}
			s.untilPending(ctx, t, run, "the attempt has got more time", func(a *workflowpb.PendingActivityInfo) bool {
				return a.GetActivityOptions().GetStartToCloseTimeout().AsDuration() > 30*time.Second
			})
			s.proxy.Heal()
			back := time.Now()
			must(t, run.Get(ctx, nil))
			if took := time.Since(back); took < want || took > 20*time.Second {
				t.Errorf("the first attempt timed out %v after its wait; want %v", took, want)
			}
			if got := <-atServer; got != want {
				t.Errorf("the second attempt has a start-to-close time-out of %v; want %v", got, want)
			}
		})
	}
}

func TestWaitForALockCountsAgainstScheduleToCloseOnly(t *testing.T) {
	t.Parallel()
	ctx, s := testContext(t), newSetup(t, redistest.Shared(t).URL(), nil)
	s.serve(t, sdkworker.Options{MaxConcurrentActivityExecutionSize: 1}, func(context.Context) error { return nil })
	begin := func(options workflow.ActivityOptions) (client.WorkflowRun, func(context.Context) error) {
		id := newID()
		lease := s.lock(ctx, t, id)
		return s.startWith(ctx, t, client.StartWorkflowOptions{ID: id}, callActivities, calls{Options: options, Policy: interceptors.Critical}), lease.Release
	}
	open := once()
	open.ScheduleToCloseTimeout = 0
	patient, release := begin(open)
	s.untilPending(ctx, t, patient, "the first activity waits", isStarted)
	bounded, _ := begin(once())
	timeout, is := errors.AsType[*temporal.TimeoutError](bounded.Get(ctx, nil))
	if !is || timeout.TimeoutType() != enums.TIMEOUT_TYPE_SCHEDULE_TO_CLOSE {
		t.Errorf("got %v; want a schedule-to-close time-out", timeout)
	}
	must(t, release(ctx))
	must(t, patient.Get(ctx, nil))
}

// The outage is longer than schedule-to-close, after which the server repeats no attempt that fails.
//
// Promise: A worker that stops, or that alone has no Redis, hands its waiting activities to others
func TestWaitGoesOnAtAnotherWorker(t *testing.T) {
	t.Parallel()
	for name, holdFor := range map[string]time.Duration{"the worker stops": time.Hour, "the worker has waited for HoldFor": tight + 3*time.Second} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, s := testContext(t), newCuttable(t, func(o *worker.Options) { o.Pause.HoldFor, o.RetryDelay = holdFor, 200*time.Millisecond })
			var runs atomic.Int32
			act := func(context.Context) error { runs.Add(1); return nil }
			s.serveWorkflows(t)
			first := s.serve(t, sdkworker.Options{DisableWorkflowWorker: true}, act)
			s.cut(ctx, t)
			run := s.start(ctx, t, callActivities, calls{Options: once(), Policy: needsRedis})
			s.untilWaiting(ctx, t, 1)
			other := newSetup(t, s.direct, nil)
			other.queue = s.queue
			other.serve(t, sdkworker.Options{DisableWorkflowWorker: true}, act)
			if holdFor == time.Hour {
				outlast()
				first.Stop()
			}
			if err := run.Get(ctx, nil); err != nil || runs.Load() != 1 {
				t.Errorf("got %v after %d runs; want success after 1", err, runs.Load())
			}
		})
	}
}

// Without the permission, an attempt waits for as long as its own time allows.
func TestWaitCountsAsOwnTimeIfTheServerRefuses(t *testing.T) {
	t.Parallel()
	refuse := grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, in, out any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			if _, is := in.(*workflowservice.UpdateActivityOptionsRequest); is {
				return status.Error(codes.PermissionDenied, "Request unauthorized.")
			}
			return invoke(ctx, method, in, out, conn, opts...)
		})
	ctx, s := testContext(t), newCuttable(t, func(o *worker.Options) { o.Pause.HoldFor = time.Second }, refuse)
	s.serve(t, sdkworker.Options{}, func(context.Context) error { return nil })
	s.cut(ctx, t)
	enough := s.start(ctx, t, callActivities, calls{Options: attempts(1), Policy: needsRedis})
	err := s.start(ctx, t, callActivities, calls{Options: once(), Policy: needsRedis}).Get(ctx, nil)
	if !errors.As(err, new(*temporal.TimeoutError)) {
		t.Errorf("got %v for an activity with less time than the outage; want a time-out", err)
	}
	s.proxy.Heal()
	must(t, enough.Get(ctx, nil))
	if lines := s.log.lines("UpdateActivityOptions"); len(lines) != 1 {
		t.Errorf("got the log lines %q; want one", lines)
	}
}

// Its client's connection does not move the SDK's deadline, so attempts are given back before that.
func TestWaitOnAWorkerWhoseClientLacksThePlugin(t *testing.T) {
	t.Parallel()
	ctx, s := testContext(t), newCuttable(t, nil)
	s.client = newPlainSetup(t).client
	s.serve(t, sdkworker.Options{Plugins: []sdkworker.Plugin{s.plugin}}, func(context.Context) error { return nil })
	s.cut(ctx, t)
	options := once()
	options.ScheduleToCloseTimeout = 0
	run := s.start(ctx, t, callActivities, calls{Options: options, Policy: needsRedis})
	outlast()
	s.proxy.Heal()
	must(t, run.Get(ctx, nil))
	if lines := s.log.lines("give the plugin to the client"); len(lines) != 1 {
		t.Errorf("got the log lines %q; want one", lines)
	}
}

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

// Redis hangs when the code has ended and its lock is released. That takes longer than the code has left.
func TestWaitForAReleaseLosesNoResult(t *testing.T) {
	t.Parallel()
	ctx, s := testContext(t), newCuttable(t, nil)
	s.serve(t, sdkworker.Options{}, func(context.Context) error {
		<-time.After(tight / 2)
		s.proxy.BlackHole(faultproxy.ToServer)
		return nil
	})
	must(t, s.start(ctx, t, callActivities, calls{Options: once(), Policy: interceptors.Critical}).Get(ctx, nil))
}

// After schedule-to-close, the failure that gives an attempt back has to reach the server during the pause.
func TestWaitOutlastsAReportThatFails(t *testing.T) {
	t.Parallel()
	var reports atomic.Int32
	failFirst := grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, in, out any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			if _, is := in.(*workflowservice.RespondActivityTaskFailedRequest); is && reports.Add(1) == 1 {
				return status.Error(codes.Unavailable, "as planned")
			}
			return invoke(ctx, method, in, out, conn, opts...)
		})
	ctx, s := testContext(t), newCuttable(t, func(o *worker.Options) { o.Pause.HoldFor = tight + 2*time.Second })
	c, err := client.Dial(client.Options{HostPort: temporalAddr, Logger: quiet, Plugins: []client.Plugin{s.plugin, &dialing{option: failFirst}}})
	must(t, err)
	t.Cleanup(c.Close)
	s.client = c
	s.serve(t, sdkworker.Options{}, func(context.Context) error { return nil })
	s.cut(ctx, t)
	run := s.start(ctx, t, callActivities, calls{Options: once(), Policy: needsRedis})
	eventually(ctx, t, "the report is repeated", func() bool { return reports.Load() > 1 })
	s.proxy.Heal()
	must(t, run.Get(ctx, nil))
}

// dialing adds a dial option behind those of earlier plugins.
type dialing struct {
	client.PluginBase
	option grpc.DialOption
}

func (*dialing) Name() string { return "dialing" }

func (d *dialing) ConfigureClient(_ context.Context, o client.PluginConfigureClientOptions) error {
	o.ClientOptions.ConnectionOptions.DialOptions = append(o.ClientOptions.ConnectionOptions.DialOptions, d.option)
	return nil
}

// A reset during a wait gives the activity its author's attempts, not those that workers have added.
func TestWaitThatIsResetKeepsTheAttemptLimit(t *testing.T) {
	t.Parallel()
	ctx, s := testContext(t), newCuttable(t, func(o *worker.Options) { o.Pause.HoldFor, o.RetryDelay = 3*time.Second, brief })
	var code failing
	s.serve(t, sdkworker.Options{}, code.act)
	s.cut(ctx, t)
	options := attempts(2)
	options.HeartbeatTimeout = tight
	run := s.start(ctx, t, callActivities, calls{Options: options, Policy: needsRedis})
	s.untilPending(ctx, t, run, "the seventh attempt waits", func(a *workflowpb.PendingActivityInfo) bool {
		return a.GetAttempt() == 7 && isStarted(a) && time.Since(a.GetLastStartedTime().AsTime()) > time.Second/2
	})
	_, err := s.client.WorkflowService().ResetActivity(ctx, &workflowservice.ResetActivityRequest{
		Namespace: "default", Execution: &commonpb.WorkflowExecution{WorkflowId: run.GetID()},
		Activity: &workflowservice.ResetActivityRequest_Type{Type: "act"},
	})
	must(t, err)
	s.untilPending(ctx, t, run, "the attempt after the reset begins", func(a *workflowpb.PendingActivityInfo) bool { return a.GetAttempt() > 1 })
	s.proxy.Heal()
	code.wantRuns(ctx, t, run, 2)
}

// TestWaitOfAThousand logs what docs/outages.md says of the cost of waits. Run it alone for that.
func TestWaitOfAThousand(t *testing.T) {
	const n, measured = 1000, 80 * time.Second // with one round of giving back
	var requests atomic.Int64
	ctx, s := testContext(t), newCuttable(t, nil, beforeRequests(func(context.Context, any) { requests.Add(1) }))
	var runs atomic.Int32
	s.serve(t, sdkworker.Options{}, func(context.Context) error { runs.Add(1); return nil })
	s.cut(ctx, t)
	memoryBefore := memoryInUse()
	options := attempts(1)
	options.StartToCloseTimeout = 45 * time.Second
	var all []client.WorkflowRun
	for range n / 10 {
		all = append(all, s.start(ctx, t, callActivities, calls{N: 10, Options: options, Policy: needsRedis}))
	}
	s.untilWaiting(ctx, t, n)
	requestsBefore, processorBefore, memory := requests.Load(), processorTime(t), memoryInUse()-memoryBefore
	<-time.After(measured)
	t.Logf("%d waiting attempts: %.0f requests a second, %.0f %% of a core, %d MB", n,
		float64(requests.Load()-requestsBefore)/measured.Seconds(), 100*float64(processorTime(t)-processorBefore)/float64(measured), memory/1e6)
	s.proxy.Heal()
	for _, run := range all {
		must(t, run.Get(ctx, nil))
	}
	if runs.Load() != n {
		t.Errorf("the code ran %d times; want %d", runs.Load(), n)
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
