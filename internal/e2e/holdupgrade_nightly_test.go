//go:build integration && nightly

package e2e

import (
	"context"
	"maps"
	"testing"
	"time"

	"go.temporal.io/api/enums/v1"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	script "github.com/compozy/temporal-redis/internal/e2e/holdscript"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// buildHoldWorker builds testdata/holdworker with a release.
func buildHoldWorker(t *testing.T, version string) (program string) {
	t.Helper()
	tree := testinfra.ReleaseTree(t, testinfra.Releases[version])
	copyInto(t, tree, "internal/e2e/holdscript", "internal/e2e/testdata/holdworker")
	return buildProgram(t, tree, "./internal/e2e/testdata/holdworker")
}

type holdUpgradeTests map[string]func(context.Context, holdUpgrade)

// testHoldUpgrades runs the tests of a release's histories. It runs those of mixed fleets only while the release may
// share a fleet with this version.
func testHoldUpgrades(t *testing.T, version string, ofHistories, ofMixedFleets holdUpgradeTests) {
	program := buildHoldWorker(t, version)
	tests := maps.Clone(ofHistories)
	if testinfra.MayShareFleet(version) {
		maps.Copy(tests, ofMixedFleets)
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			redisURL := redistest.Start(t).URL()
			test(testContext(t), holdUpgrade{setup: newSetup(t, redisURL), t: t, version: version, program: program, redisURL: redisURL})
		})
	}
}

// holdUpgrade is a task queue for workers of a release and of this version.
type holdUpgrade struct {
	*setup
	t                          *testing.T
	version, program, redisURL string
}

func (u holdUpgrade) startOld() (stop func()) {
	_, stop = startReady(u.t, upgradeCommand(u.t, u.redisURL, u.program, u.queue))
	return stop
}

func (u holdUpgrade) startNew(o sdkworker.Options) (stop func()) {
	o.StickyScheduleToStartTimeout = time.Second
	return u.serveScripts(u.t, o, &jobMonitor{t: u.t}).Stop
}

// patience ends the jobs that 0.6.0 never cancels.
const patience = 2 * time.Second

// startRows starts the rows, and returns when each waits for its signal inside its hold.
func (u holdUpgrade) startRows(ctx context.Context) map[string]client.WorkflowRun {
	runs := make(map[string]client.WorkflowRun)
	for name, steps := range holdRows {
		steps = append([]script.Step{{Op: script.Signal}}, steps...)
		runs[name] = u.start(ctx, u.t, script.Run, script.Script{Lock: u.queue + name, Steps: steps, Patience: patience})
		u.untilEvents(ctx, u.t, runs[name], 2, enums.EVENT_TYPE_WORKFLOW_TASK_COMPLETED)
	}
	return runs
}

func (u holdUpgrade) resumeRows(ctx context.Context, runs map[string]client.WorkflowRun) {
	for _, run := range runs {
		must(u.t, u.client.SignalWorkflow(ctx, run.GetID(), "", script.SignalName, nil))
	}
}

// wantClosed waits for the end of a run, and replays it with this version.
func (u holdUpgrade) wantClosed(ctx context.Context, run client.WorkflowRun) (outcome string) {
	outcome = script.Outcome(run.GetWithOptions(ctx, nil, client.WorkflowRunGetOptions{DisableFollowingRuns: true}))
	must(u.t, ctx.Err())
	const withPlugin = true
	r := newReplayer(u.t, withPlugin, script.Interceptors...)
	r.RegisterWorkflow(script.Run)
	original := sdkworker.ReplayWorkflowHistoryOptions{OriginalExecution: workflow.Execution{ID: run.GetID(), RunID: run.GetRunID()}}
	must(u.t, r.ReplayWorkflowHistoryWithOptions(quiet, u.history(ctx, u.t, run), original))
	return outcome
}

// wantRules waits for the rows, and checks by whose rules they have ended.
func (u holdUpgrade) wantRules(ctx context.Context, runs map[string]client.WorkflowRun, canceledEndsAs string) {
	for name, run := range runs {
		if got := u.wantClosed(ctx, run); name == "canceled-last-activity-succeeds" && got != canceledEndsAs {
			u.t.Errorf("%s: got %s; want %s", name, got, canceledEndsAs)
		}
		if held := u.heldAs(ctx, u.t, u.queue+name); len(held) > 0 {
			u.t.Errorf("%s: got the locks %+v; want none", name, held)
		}
	}
}

func TestHoldsOfRelease060AndThisVersion(t *testing.T) {
	t.Parallel()
	testHoldUpgrades(t, "0.6.0", holdUpgradeTests{
		"its histories replay":       replayOldRows,
		"its holds end by its rules": finishOldHolds,
	}, nil)
}

func replayOldRows(ctx context.Context, u holdUpgrade) {
	u.startOld()
	runs := u.startRows(ctx)
	u.resumeRows(ctx, runs)
	u.wantRules(ctx, runs, "ok")
	for name, run := range runs {
		if *record {
			writeGolden(u.t, "holds-0.6.0/"+name, u.history(ctx, u.t, run))
		}
	}
}

func finishOldHolds(ctx context.Context, u holdUpgrade) {
	stop := u.startOld()
	runs := u.startRows(ctx)
	// The next hold of such a run has the present rules, also inside the old one.
	nested := []script.Step{{Op: script.Signal}, group(script.Nested, holdRows["canceled-last-activity-succeeds"]...)}
	mixed := u.start(ctx, u.t, script.Run, script.Script{Lock: u.queue, Steps: nested})
	u.untilEvents(ctx, u.t, mixed, 2, enums.EVENT_TYPE_WORKFLOW_TASK_COMPLETED)
	stop()

	u.startNew(sdkworker.Options{})
	u.resumeRows(ctx, runs)
	u.resumeRows(ctx, map[string]client.WorkflowRun{"": mixed})
	u.wantRules(ctx, runs, "ok")
	if got := u.wantClosed(ctx, mixed); got != "canceled" {
		u.t.Errorf("got %s from a new hold inside an old one; want canceled", got)
	}
}
