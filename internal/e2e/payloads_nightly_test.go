//go:build integration && nightly

package e2e

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"
)

// repeatWorkflow has an activity with one attempt repeat a text.
func repeatWorkflow(ctx workflow.Context, text string, times int) (int, error) {
	options := tightAttempt()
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
			ctx := testContext(t)
			s := newCuttable(t, withExternalPayloads)
			s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
				r.RegisterWorkflow(repeatWorkflow)
				register(r, "repeat", func(_ context.Context, text string, times int) (string, error) {
					s.proxy.ResetCommands()
					time.AfterFunc(beyondTight, s.proxy.Heal)
					return strings.Repeat(text, times), nil
				})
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
			ctx := testContext(t)
			s := newCuttable(t, withExternalPayloads)
			flows := newSetup(t, s.directURL, withExternalPayloads)
			flows.startWorker(t, sdkworker.Options{LocalActivityWorkerOnly: true}, func(r sdkworker.Registry) { r.RegisterWorkflow(repeatWorkflow) })
			s.queue = flows.queue
			var code succeeding
			serve := func() sdkworker.Worker {
				return s.startWorker(t, sdkworker.Options{DisableWorkflowWorker: true}, func(r sdkworker.Registry) {
					register(r, "repeat", func(ctx context.Context, _ string, _ int) (string, error) { return "", code.act(ctx) })
				})
			}
			first := serve()

			s.cut(ctx, t)
			run := flows.start(ctx, t, repeatWorkflow, project+newID(), 1)
			flows.untilPending(ctx, t, run, "the activity's arguments wait", func(a *pendingActivity) bool {
				return a.GetLastHeartbeatTime() != nil
			})
			if stops {
				first.Stop()
				serve()
			} else {
				<-time.After(beyondTight)
			}

			s.proxy.Heal()
			code.wantRuns(ctx, t, run, 1)
		})
	}
}
