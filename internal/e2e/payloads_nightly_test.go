//go:build integration && nightly

package e2e

import (
	"context"
	"testing"
	"time"

	sdkworker "go.temporal.io/sdk/worker"
)

func TestResultOfSeveralMegabytesWaitsForRedis(t *testing.T) {
	t.Parallel()
	returnDuringAnOutage(t, 2_800_000)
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
