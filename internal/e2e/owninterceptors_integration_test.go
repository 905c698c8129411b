//go:build integration

package e2e

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"go.temporal.io/api/enums/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/interceptor"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/testsuite"
	"github.com/compozy/temporal-redis/worker"
)

type passOn = func(workflow.Context) workflow.Future

// intercepting is a program's interceptor of ExecuteActivity. Its counts start again with each replay.
type intercepting struct {
	interceptor.InterceptorBase
	execute    func(workflow.Context, passOn) workflow.Future
	coroutines atomic.Int32
	reads      atomic.Int32 // for countingReads
}

func (i *intercepting) InterceptWorkflow(_ workflow.Context, next interceptor.WorkflowInboundInterceptor) interceptor.WorkflowInboundInterceptor {
	i.coroutines.Store(0)
	i.reads.Store(0)
	return &interceptingInbound{interceptor.WorkflowInboundInterceptorBase{Next: next}, i}
}

func (i *intercepting) onWorker() sdkworker.Options {
	return sdkworker.Options{Interceptors: []interceptor.WorkerInterceptor{i}}
}

type interceptingInbound struct {
	interceptor.WorkflowInboundInterceptorBase
	root *intercepting
}

func (i *interceptingInbound) Init(next interceptor.WorkflowOutboundInterceptor) error {
	return i.Next.Init(&interceptingOutbound{interceptor.WorkflowOutboundInterceptorBase{Next: next}, i.root})
}

type interceptingOutbound struct {
	interceptor.WorkflowOutboundInterceptorBase
	root *intercepting
}

func (o *interceptingOutbound) ExecuteActivity(ctx workflow.Context, activityType string, args ...any) workflow.Future {
	return o.root.execute(ctx, func(ctx workflow.Context) workflow.Future { return o.Next.ExecuteActivity(ctx, activityType, args...) })
}

func (o *interceptingOutbound) Go(ctx workflow.Context, name string, f func(workflow.Context)) workflow.Context {
	o.root.coroutines.Add(1)
	return o.Next.Go(ctx, name, f)
}

// countingReads is a program's wrapper.
type countingReads struct {
	workflow.Future
	reads *atomic.Int32
}

func (f countingReads) Get(ctx workflow.Context, value any) error {
	f.reads.Add(1)
	return f.Future.Get(ctx, value)
}

// lockingAndWrapping returns an interceptor that gives each activity a lock and a task name, and wraps its future. check
// fails the test unless it has seen what one call of an activity shows it without the plugin.
func lockingAndWrapping(t *testing.T) (_ *intercepting, check func()) {
	t.Helper()
	own, lock := new(intercepting), newID()
	own.execute = func(ctx workflow.Context, next passOn) workflow.Future {
		return countingReads{next(interceptors.WithTask(interceptors.WithLock(ctx, lock), "charge")), &own.reads}
	}
	return own, func() {
		t.Helper()
		if reads, coroutines := own.reads.Swap(0), own.coroutines.Swap(0); reads != 1 || coroutines != 1 {
			t.Errorf("the interceptor has seen %d calls of Get and %d of Go; want the workflow's Get, and the SDK's Go for the workflow", reads, coroutines)
		}
	}
}

func failWithoutLock(ctx context.Context) error {
	_, err := activities.Fence(ctx)
	return err
}

func wantTaskEvents(t *testing.T, events []notifier.Event, want ...string) {
	t.Helper()
	var got []string
	for _, ev := range events {
		if ev.TaskID != "" {
			got = append(got, fmt.Sprint(ev.TaskID, " ", ev.Status))
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("got the events %q; want %q", got, want)
	}
}

func TestOwnInterceptorLocksAndWraps(t *testing.T) {
	t.Parallel()
	for _, onClient := range []struct{ plugin, own bool }{{true, true}, {true, false}, {false, true}, {false, false}} {
		t.Run(fmt.Sprintf("on the client: %+v", onClient), func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			own, check := lockingAndWrapping(t)
			c, w := client.Options{}, own.onWorker()
			if onClient.own {
				c.Interceptors, w.Interceptors = []interceptor.ClientInterceptor{own}, nil
			}
			s := newSetupOn(t, onClient.plugin, c, &w)
			s.serveHolds(t, w, failWithoutLock)
			run := s.start(ctx, t, callActivities, calls{Options: attempts(1)})
			must(t, run.Get(ctx, nil))
			check()
			wantTaskEvents(t, s.events(ctx, t, run.GetID()), "charge PENDING", "charge RUNNING", "charge SUCCESS", "charge SUCCESS")

			for _, withPlugin := range []bool{true, false} {
				r := newReplayer(t, withPlugin, own)
				r.RegisterWorkflow(callActivities)
				must(t, r.ReplayWorkflowHistory(quiet, s.history(ctx, t, run)))
				check()
			}
		})
	}
}

func TestOwnInterceptorLocksAndWrapsInATestEnvironment(t *testing.T) {
	t.Parallel()
	own, check := lockingAndWrapping(t)
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{Worker: own.onWorker()})
	env.SetTestTimeout(testTimeout)
	env.RegisterActivityWithOptions(failWithoutLock, activity.RegisterOptions{Name: "act"})
	env.ExecuteWorkflow(callActivities, calls{Options: attempts(1)})
	must(t, env.GetWorkflowError())
	check()
}

// headersOf returns the plugin's header of each activity of a run.
func (s *setup) headersOf(ctx context.Context, t *testing.T, run client.WorkflowRun) (headers []string) {
	t.Helper()
	for _, ev := range eventsOfType(s.history(ctx, t, run).GetEvents(), enums.EVENT_TYPE_ACTIVITY_TASK_SCHEDULED) {
		headers = append(headers, string(ev.GetActivityTaskScheduledEventAttributes().GetHeader().GetFields()[activitytask.HeaderKey].GetData()))
	}
	return headers
}

// leaveOneOpen reads one of its two activities.
func leaveOneOpen(ctx workflow.Context, lock string) error {
	return interceptors.RunLocked(workflow.WithActivityOptions(ctx, attempts(withSpare)), lock, func(ctx workflow.Context) error {
		err := workflow.ExecuteActivity(ctx, "act").Get(ctx, nil)
		workflow.ExecuteActivity(ctx, "act")
		return err
	})
}

func TestOwnInterceptorInsideAHold(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	own, lock := new(intercepting), newID()
	s := newSetup(t, redistest.Shared(t).URL(), func(o *worker.Options) {
		o.LockKey = func(activity.Info) (string, error) { return lock, nil }
	})
	ref := s.save(ctx, t, redisstate.Entry{ID: newID(), Value: "any"})[0]
	own.execute = func(ctx workflow.Context, next passOn) workflow.Future {
		ctx = interceptors.WithPolicy(interceptors.WithLock(ctx, lock), interceptors.Critical)
		ctx = interceptors.WithConfig(interceptors.WithLimit(ctx, lock+"/tenant", 1), ref)
		return countingReads{next(workflow.WithRetryPolicy(ctx, *attempts(7).RetryPolicy)), &own.reads}
	}
	s.serveHolds(t, own.onWorker(), failWithoutLock, leaveOneOpen)
	run := s.start(ctx, t, leaveOneOpen, lock)
	must(t, run.Get(ctx, nil))

	headers := s.headersOf(ctx, t, run)
	for i, isInside := range []bool{false, true, true, false} {
		for part, want := range map[string]bool{"/tenant": isInside, ref.ID: isInside, `"attempts":7`: true} {
			if strings.Contains(headers[i], part) != want {
				t.Errorf("activity %d has the header %s; want %s in it: %t", i, headers[i], part, want)
			}
		}
	}
	if got := own.reads.Load(); got != 3 {
		t.Errorf("got %d calls of Get; want one each to acquire, in the function, and to release", got)
	}
}

func TestOwnInterceptorOfALaterPluginLeavesTheStepsOfAHoldAlone(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	ref := s.save(ctx, t, redisstate.Entry{ID: newID(), Value: "any"})[0]
	own := &intercepting{execute: func(ctx workflow.Context, next passOn) workflow.Future {
		ctx = interceptors.WithPolicy(ctx, interceptors.Policy{Config: interceptors.On, Lock: interceptors.On})
		return next(interceptors.WithConfig(interceptors.WithLimit(ctx, s.queue+"/tenant", 1), ref))
	}}
	later, err := temporal.NewSimplePlugin(temporal.SimplePluginOptions{Name: "later", WorkerInterceptors: own.onWorker().Interceptors})
	must(t, err)
	s.serveHolds(t, sdkworker.Options{Plugins: []sdkworker.Plugin{later}}, failWithoutLock, leaveOneOpen)
	run := s.start(ctx, t, leaveOneOpen, s.queue)
	must(t, run.Get(ctx, nil))

	headers := s.headersOf(ctx, t, run)
	for i, isInside := range []bool{false, true, true, false} {
		if strings.Contains(headers[i], "/tenant") != isInside || strings.Contains(headers[i], ref.ID) != isInside {
			t.Errorf("activity %d has the header %s; want the limit and the config in it: %t", i, headers[i], isInside)
		}
	}
}

func TestOwnInterceptorSchedulesTwoActivitiesForOneCall(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	own := &intercepting{execute: func(ctx workflow.Context, next passOn) workflow.Future {
		first, second := next(interceptors.WithLock(ctx, s.queue)), next(ctx)
		both, result := workflow.NewFuture(ctx)
		result.SetError(errors.Join(first.Get(ctx, nil), second.Get(ctx, nil)))
		return both
	}}
	s.serveHolds(t, own.onWorker(), succeed)
	run := s.start(ctx, t, callActivities, calls{Options: attempts(withSpare)})
	must(t, run.Get(ctx, nil))
	if headers := s.headersOf(ctx, t, run); !strings.Contains(headers[0], s.queue) || strings.Contains(headers[1], s.queue) {
		t.Errorf("got the headers %s; want the lock in the first alone", headers)
	}
}

func TestOwnInterceptorSwitchesTheStatusAndKeepsTheLock(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		ofCall, ofInterceptor interceptors.Mode
		events                []string
	}{
		{interceptors.On, interceptors.Off, nil},
		{interceptors.Off, interceptors.On, []string{"act PENDING", "act RUNNING", "act SUCCESS", "act SUCCESS"}},
	} {
		own := &intercepting{execute: func(ctx workflow.Context, next passOn) workflow.Future {
			return next(interceptors.WithPolicy(ctx, interceptors.Policy{Status: test.ofInterceptor}))
		}}
		env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{Worker: own.onWorker()})
		env.SetTestTimeout(testTimeout)
		env.RegisterActivityWithOptions(failWithoutLock, activity.RegisterOptions{Name: "act"})
		env.ExecuteWorkflow(callActivities, calls{Options: attempts(1), Policy: interceptors.Policy{Lock: interceptors.On, Status: test.ofCall}})
		must(t, env.GetWorkflowError())
		wantTaskEvents(t, env.Events(t.Context(), "default-test-workflow-id", notifier.Event.EndsWorkflow), test.events...)
	}
}
