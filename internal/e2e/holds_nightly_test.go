//go:build integration && nightly

package e2e

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"
	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// Promise: hold-ends-with-workflow
func TestHoldOfAClosedWorkflowIsFreed(t *testing.T) {
	t.Parallel()
	terminate := func(ctx context.Context, s *setup, run client.WorkflowRun) error {
		return s.client.TerminateWorkflow(ctx, run.GetID(), "", "")
	}
	for name, test := range map[string]struct {
		permits int
		close   func(context.Context, *setup, client.WorkflowRun) error
	}{
		"a lock":                         {close: terminate},
		"the youngest permit of a limit": {permits: 3, close: terminate},
		"the lock of a deleted workflow": {close: func(ctx context.Context, s *setup, run client.WorkflowRun) error {
			request := &workflowservice.DeleteWorkflowExecutionRequest{Namespace: "default", WorkflowExecution: executionOf(run)}
			_, err := s.client.WorkflowService().DeleteWorkflowExecution(ctx, request)
			return err
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			s := newSetup(t, redistest.Shared(t).URL())
			h := holding{Name: s.queue, Permits: test.permits}
			id := newID()
			runs := make(chan struct{})
			var isRunning atomic.Bool
			s.serveHolds(t, sdkworker.Options{}, func(ctx context.Context) error {
				if activity.GetInfo(ctx).WorkflowExecution.ID != id {
					if isRunning.Load() {
						t.Error("the next holder has started before the activity of the closed workflow was canceled")
					}
					return nil
				}
				isRunning.Store(true)
				defer isRunning.Store(false)
				close(runs)
				<-ctx.Done()
				return ctx.Err()
			})
			for range test.permits - 1 {
				s.startHolder(ctx, t, h)
			}
			holder := s.startWith(ctx, t, client.StartWorkflowOptions{ID: id}, holdSteps, h)
			<-runs
			must(t, test.close(ctx, s, holder))
			closed := time.Now()

			must(t, s.run(ctx, t, holdSteps, h))
			took := time.Since(closed)
			t.Logf("the next holder finished %v after the close", took.Round(time.Second))
			if left := len(s.heldAs(ctx, t, h.Name)); took > 90*time.Second || left != max(test.permits-1, 0) {
				t.Errorf("got %d holders after %v; want only the open workflows, within 90 s", left, took)
			}
		})
	}
}

func TestHoldOfAPausedWorkflowOrAnotherClusterStays(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	server, err := devserver.Start(ctx, map[string]string{"frontend.WorkflowPauseEnabled": "true"})
	must(t, err)
	t.Cleanup(server.Stop)
	redisURL := redistest.Start(t).URL()
	here := newSetup(t, redisURL)
	plugin := newPlugin(t, redisURL)
	there := dialSetup(t, client.Options{HostPort: server.Addr(), Plugins: []client.Plugin{plugin}})
	there.plugin = plugin
	here.serveHolds(t, sdkworker.Options{}, succeed)
	there.serveHolds(t, sdkworker.Options{}, succeed)

	paused := there.startHolder(ctx, t, holding{Name: "paused"})
	_, err = there.client.WorkflowService().PauseWorkflowExecution(ctx, &workflowservice.PauseWorkflowExecutionRequest{
		Namespace: "default", WorkflowId: paused.GetID(), RequestId: newID(),
	})
	// Older servers cannot pause a workflow, so it is simply open there.
	if _, isBefore130 := errors.AsType[*serviceerror.Unimplemented](err); !isBefore130 {
		must(t, err)
	}
	foreign := here.startHolder(ctx, t, holding{Name: "foreign"})
	for _, name := range []string{"paused", "foreign"} {
		there.start(ctx, t, holdSteps, holding{Name: name})
	}

	<-time.After(95 * time.Second)
	for name, holder := range map[string]client.WorkflowRun{"paused": paused, "foreign": foreign} {
		if held := here.heldAs(ctx, t, name); len(held) != 1 || held[0].RunID != holder.GetRunID() {
			t.Errorf("%s: got the locks %+v; want that of the first workflow", name, held)
		}
	}
}

func TestWorkflowThatIsPausedWhileItWaitsTakesNoHold(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	server, err := devserver.Start(ctx, map[string]string{"frontend.WorkflowPauseEnabled": "true"})
	must(t, err)
	t.Cleanup(server.Stop)
	plugin := newPlugin(t, redistest.Shared(t).URL())
	s := dialSetup(t, client.Options{HostPort: server.Addr(), Plugins: []client.Plugin{plugin}})
	s.plugin = plugin
	s.serveHolds(t, sdkworker.Options{}, succeed)
	lease := s.hold(ctx, t, s.queue)
	waiter := s.start(ctx, t, holdSteps, holding{Name: s.queue})
	s.untilPending(ctx, t, waiter, "the wait is long", hasWaited(2*time.Second))

	_, err = s.client.WorkflowService().PauseWorkflowExecution(ctx, &workflowservice.PauseWorkflowExecutionRequest{
		Namespace: "default", WorkflowId: waiter.GetID(), RequestId: newID(),
	})
	must(t, lease.Release(ctx))
	if _, isBefore130 := errors.AsType[*serviceerror.Unimplemented](err); !isBefore130 {
		must(t, err)
		s.untilPending(ctx, t, waiter, "two attempts have left the free lock alone", pastAttempt(2))
		must(t, s.run(ctx, t, holdSteps, holding{Name: s.queue}))
		_, err = s.client.WorkflowService().UnpauseWorkflowExecution(ctx, &workflowservice.UnpauseWorkflowExecutionRequest{
			Namespace: "default", WorkflowId: waiter.GetID(), RequestId: newID(),
		})
		must(t, err)
	}
	must(t, waiter.Get(ctx, nil))
}

func TestHoldIsTakenIfItsWorkflowCannotBeDescribed(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	s.beforeRequests(t, func(_ context.Context, request any) error {
		if is[*workflowservice.DescribeWorkflowExecutionRequest](request) {
			return serviceerror.NewUnavailable("by the test")
		}
		return nil
	})
	s.serveHolds(t, sdkworker.Options{}, succeed)
	lease := s.hold(ctx, t, s.queue)
	waiter := s.start(ctx, t, holdSteps, holding{Name: s.queue})
	newPlainSetup(t).untilPending(ctx, t, waiter, "the wait is long", hasWaited(2*time.Second))
	must(t, lease.Release(ctx))
	must(t, waiter.Get(ctx, nil))
}

// visitTenant takes a second between the activities "enter" and "leave".
func visitTenant(ctx workflow.Context, permits int) error {
	return interceptors.RunLimited(ctx, "tenant", permits, func(ctx workflow.Context) error {
		ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{StartToCloseTimeout: time.Minute})
		return errors.Join(
			workflow.ExecuteActivity(ctx, "enter").Get(ctx, nil), workflow.Sleep(ctx, time.Second), workflow.ExecuteActivity(ctx, "leave").Get(ctx, nil))
	})
}

// visitors are the workflows between "enter" and "leave".
type visitors struct {
	mu         sync.Mutex
	inside     map[string]bool
	most, left int
}

func (v *visitors) enter(ctx context.Context) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.inside[activity.GetInfo(ctx).WorkflowExecution.ID] = true
	v.most = max(v.most, len(v.inside))
	return nil
}

func (v *visitors) leave(ctx context.Context) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.inside, activity.GetInfo(ctx).WorkflowExecution.ID)
	v.left++
	return nil
}

func (v *visitors) count() (most, left int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.most, v.left
}

var limitedWorkflows = flag.Int("limited", 3000, "the number of workflows behind RunLimited")

// It is not parallel, because it keeps the server busy.
func TestThreeThousandWorkflowsBehindRunLimited(t *testing.T) {
	const permits, workers = 20, 3
	workflows := *limitedWorkflows
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	defer cancel()
	redisURL, queue := redistest.Start(t).URL(), newID()
	v := &visitors{inside: make(map[string]bool)}
	var requests counts
	starter := newPlainSetup(t).client
	start := func(priority int) (client.WorkflowRun, error) {
		o := client.StartWorkflowOptions{ID: newID(), TaskQueue: queue, Priority: temporal.Priority{PriorityKey: priority}}
		return starter.ExecuteWorkflow(ctx, o, visitTenant, permits)
	}

	runs := make([]client.WorkflowRun, workflows)
	var starts errgroup.Group
	starts.SetLimit(8)
	for i := range runs {
		starts.Go(func() (err error) {
			runs[i], err = start(0)
			return err
		})
	}
	must(t, starts.Wait())

	began := time.Now()
	for range workers {
		s := newSetup(t, redisURL)
		s.queue = queue
		s.beforeRequests(t, func(_ context.Context, request any) error {
			requests.add(strings.TrimSuffix(strings.TrimPrefix(fmt.Sprintf("%T", request), "*workflowservice."), "Request"))
			return nil
		})
		s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
			r.RegisterWorkflow(visitTenant)
			register(r, "enter", v.enter)
			register(r, "leave", v.leave)
		})
	}
	var progress sync.WaitGroup
	defer progress.Wait()
	defer cancel()
	progress.Go(func() {
		for {
			select {
			case <-time.After(time.Minute):
				_, left := v.count()
				t.Logf("%d have finished, and %d attempts were requeued", left, requests.of("RespondActivityTaskFailed"))
			case <-ctx.Done():
				return
			}
		}
	})
	testinfra.EventuallyContext(ctx, t, "a third has finished", func() bool { _, left := v.count(); return left >= workflows/3 })

	_, before := v.count()
	urgentSince := time.Now()
	urgent, err := start(1)
	must(t, err)
	must(t, urgent.Get(ctx, nil))
	_, after := v.count()
	t.Logf("priority 1: %v, while %d of %d others finished", time.Since(urgentSince).Round(time.Millisecond), after-before-1, workflows-before)
	if after-before > 10*permits {
		t.Errorf("%d workflows finished before the one with priority 1; want it to overtake the line", after-before)
	}

	for _, run := range runs {
		must(t, run.Get(ctx, nil))
	}
	if most, _ := v.count(); most != permits {
		t.Errorf("got %d workflows concurrently; want %d", most, permits)
	}
	t.Logf("%d workflows in %v; the workers' requests for each:", workflows, time.Since(began).Round(time.Second))
	requests.mu.Lock()
	defer requests.mu.Unlock()
	for _, kind := range slices.Sorted(maps.Keys(requests.n)) {
		t.Logf("%6.2f %s", float64(requests.n[kind])/float64(workflows), kind)
	}
}
