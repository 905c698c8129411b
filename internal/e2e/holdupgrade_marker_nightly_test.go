//go:build integration && nightly

package e2e

import (
	"context"
	"strings"

	"go.temporal.io/api/enums/v1"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	script "github.com/compozy/temporal-redis/internal/e2e/holdscript"
)

// handToOldWorker lets a worker of this version end a hold with a continue-as-new, which the workflow ignores so that its
// run stays open. Then only a worker of the release gets the run's next task.
func handToOldWorker(ctx context.Context, u holdUpgrade, o sdkworker.Options) (_ client.WorkflowRun, stopOld func()) {
	continuing := group(script.Ignore, group(script.Nested, script.Step{Op: script.Continue}))
	stopNew := u.startNew(o)
	runs := u.startPrograms(ctx, map[string]script.Script{"run": {Steps: []script.Step{continuing, quickStep, pauseStep, quickStep}}})
	u.untilPause(ctx, runs, 1)
	stopNew()
	stopOld = u.startOld()
	u.resumeRows(ctx, runs)
	return runs["run"], stopOld
}

func waitForNewWorker(ctx context.Context, u holdUpgrade) {
	run, stopOld := handToOldWorker(ctx, u, sdkworker.Options{})
	u.untilEvents(ctx, u.t, run, 1, enums.EVENT_TYPE_WORKFLOW_TASK_FAILED)
	stopOld()
	failed := eventsOfType(u.history(ctx, u.t, run).GetEvents(), enums.EVENT_TYPE_WORKFLOW_TASK_FAILED)[0].GetWorkflowTaskFailedEventAttributes()
	if !strings.Contains(failed.GetFailure().GetMessage(), "TMPRL1100") {
		u.t.Errorf("got %v; want the SDK's error about nondeterminism", failed)
	}

	u.startNew(sdkworker.Options{})
	if got := u.wantClosed(ctx, run); got != "ok" {
		u.t.Errorf("got %s; want ok", got)
	}
}

// finishOnOldWorker uses the changelog's option. Under FailWorkflow, one failed task would fail the workflow.
func finishOnOldWorker(ctx context.Context, u holdUpgrade) {
	run, _ := handToOldWorker(ctx, u, sdkworker.Options{
		PreferredVersionProvider: func(in sdkworker.PreferredVersionProviderInput) *sdkworker.VersionPreference {
			if strings.HasPrefix(in.ChangeID, "temporal-redis-hold-end-") {
				return &sdkworker.VersionPreference{Version: workflow.DefaultVersion}
			}
			return nil
		},
	})
	got := u.wantClosed(ctx, run)
	if failed := eventsOfType(u.history(ctx, u.t, run).GetEvents(), enums.EVENT_TYPE_WORKFLOW_TASK_FAILED); got != "ok" || len(failed) > 0 {
		u.t.Errorf("got %s with the failed tasks %v; want ok with none", got, failed)
	}
}
