//go:build integration && nightly

package e2e

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	workflowpb "go.temporal.io/api/workflow/v1"
	"go.temporal.io/sdk/activity"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"
)

// repeatWorkflow has an activity with one attempt repeat a text.
func repeatWorkflow(ctx workflow.Context, text string, times int) (int, error) {
	options := once()
	options.HeartbeatTimeout = tight
	err := workflow.ExecuteActivity(workflow.WithActivityOptions(ctx, options), "repeat", text, times).Get(ctx, &text)
	return len(text), err
}

// Promise: A payload for which history has no room waits for Redis, and its activity gets more time
func TestLargeResultsWaitForRedis(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1_700_000, 2_800_000} { // the first is too large only in base64
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			t.Parallel()
			ctx, s := testContext(t), newCuttable(t, external)
			s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
				r.RegisterWorkflow(repeatWorkflow)
				r.RegisterActivityWithOptions(func(_ context.Context, text string, times int) (string, error) {
					s.proxy.ResetCommands()
					time.AfterFunc(tight+2*time.Second, s.proxy.Heal)
					return strings.Repeat(text, times), nil
				}, activity.RegisterOptions{Name: "repeat"})
			})
			var got int
			if err := s.start(ctx, t, repeatWorkflow, "x", size).Get(ctx, &got); err != nil || got != size {
				t.Errorf("got %d bytes, %v; want %d", got, err, size)
			}
		})
	}
}

func TestLargeArgumentsWaitForRedis(t *testing.T) {
	t.Parallel()
	for name, stops := range map[string]bool{"in the worker": false, "at the next worker if that stops": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, s := testContext(t), newCuttable(t, external)
			flows := newSetup(t, s.direct, external)
			flows.startWorker(t, sdkworker.Options{LocalActivityWorkerOnly: true}, func(r sdkworker.Registry) { r.RegisterWorkflow(repeatWorkflow) })
			s.queue = flows.queue
			var runs atomic.Int32
			serve := func() sdkworker.Worker {
				return s.startWorker(t, sdkworker.Options{DisableWorkflowWorker: true}, func(r sdkworker.Registry) {
					r.RegisterActivityWithOptions(func(context.Context, string, int) (string, error) {
						runs.Add(1)
						return "", nil
					}, activity.RegisterOptions{Name: "repeat"})
				})
			}
			first := serve()
			s.cut(ctx, t)
			run := flows.start(ctx, t, repeatWorkflow, project+newID(), 1)
			flows.untilPending(ctx, t, run, "the activity's arguments wait", func(a *workflowpb.PendingActivityInfo) bool {
				return a.GetLastHeartbeatTime() != nil
			})
			if stops {
				first.Stop()
				serve()
			} else {
				outlast()
			}
			s.proxy.Heal()
			if err := run.Get(ctx, nil); err != nil || runs.Load() != 1 {
				t.Errorf("got %v after %d runs; want success after 1", err, runs.Load())
			}
		})
	}
}
