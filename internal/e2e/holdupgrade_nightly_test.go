//go:build integration && nightly

package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"go.temporal.io/api/enums/v1"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	script "github.com/compozy/temporal-redis/internal/e2e/holdscript"
	"github.com/compozy/temporal-redis/internal/hold"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/seed"
)

// buildHoldWorker builds testdata/holdworker with a release.
func buildHoldWorker(t *testing.T, version string) (program string) {
	t.Helper()
	tree := releaseTree(t, releases[version])
	copyInto(t, tree, "internal/e2e/holdscript", "internal/e2e/testdata/holdworker")
	return buildProgram(t, tree, "./internal/e2e/testdata/holdworker")
}

// holdUpgrade is a task queue for workers of a release and of this version.
type holdUpgrade struct {
	*setup
	t                 *testing.T
	program, redisURL string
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
	program := buildHoldWorker(t, "0.6.0")
	for name, test := range map[string]func(context.Context, holdUpgrade){
		"its histories replay":                         replayOldRows,
		"its holds end by its rules":                   finishOldHolds,
		"it continues no hold of this version":         rejectNewHolds,
		"it continues the holds of a pinned worker":    continuePinnedHolds,
		"it leaves canceled activities to this one":    rejectAwaitActivity,
		"no run is stuck after they have shared tasks": shareRandomFunctions,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			redisURL := redistest.Start(t).URL()
			test(testContext(t), holdUpgrade{setup: newSetup(t, redisURL), t: t, program: program, redisURL: redisURL})
		})
	}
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

func rejectNewHolds(ctx context.Context, u holdUpgrade) {
	stop := u.startNew(sdkworker.Options{})
	runs := u.startRows(ctx)
	stop()

	stop = u.startOld()
	u.resumeRows(ctx, runs)
	for name, run := range runs {
		testinfra.EventuallyContext(ctx, u.t, "the release has ended its task", func() bool {
			events := u.history(ctx, u.t, run).GetEvents()
			if len(eventsOfType(events, enums.EVENT_TYPE_WORKFLOW_TASK_COMPLETED)) > 2 {
				u.t.Fatalf("%s: the release has continued the run by its own rules", name)
			}
			// The SDK reports only a first attempt as failed, and that one may have gone to the worker that has stopped.
			described, err := u.describe(ctx, run.GetID(), "")
			must(u.t, err)
			return len(eventsOfType(events, enums.EVENT_TYPE_WORKFLOW_TASK_FAILED)) > 0 || described.GetPendingWorkflowTask().GetAttempt() > 2
		})
	}
	stop()

	u.startNew(sdkworker.Options{})
	u.wantRules(ctx, runs, "canceled")
}

// keepRulesOf060 is the provider that the changelog shows.
func keepRulesOf060(in sdkworker.PreferredVersionProviderInput) *sdkworker.VersionPreference {
	if strings.HasPrefix(in.ChangeID, "temporal-redis-hold-") {
		return &sdkworker.VersionPreference{Version: workflow.DefaultVersion}
	}
	return nil
}

func continuePinnedHolds(ctx context.Context, u holdUpgrade) {
	stop := u.startNew(sdkworker.Options{PreferredVersionProvider: keepRulesOf060})
	runs := u.startRows(ctx)
	stop()
	u.startOld()
	u.resumeRows(ctx, runs)
	u.wantRules(ctx, runs, "ok")
}

// The only worker for activities is of 0.6.0 at first.
func rejectAwaitActivity(ctx context.Context, u holdUpgrade) {
	stopNew := u.startNew(sdkworker.Options{LocalActivityWorkerOnly: true})
	cmd := upgradeCommand(u.t, u.redisURL, u.program, u.queue, "activities")
	startReady(u.t, cmd)
	run := u.start(ctx, u.t, script.Run, script.Script{Lock: u.queue, Steps: holdRows["timer-wins"]})
	u.untilPending(ctx, u.t, run, "the release has rejected the activity", func(a *pendingActivity) bool {
		return a.GetActivityType().GetName() == hold.AwaitActivity && a.GetAttempt() > 1
	})
	stopNew()
	u.startNew(sdkworker.Options{})
	if got := u.wantClosed(ctx, run); got != "Scripted" {
		u.t.Errorf("got %s; want the function's error", got)
	}
}

func shareRandomFunctions(ctx context.Context, u holdUpgrade) {
	const functions = 40
	stopOld := u.startOld()
	unchecked := new(script.Worker) // the children of 0.6.0 outlive their hold
	options := sdkworker.Options{MaxHeartbeatThrottleInterval: script.HeartbeatEvery, StickyScheduleToStartTimeout: time.Second}
	startNew := func() sdkworker.Worker {
		return u.startWorker(u.t, options, func(r sdkworker.Registry) { script.Register(r, unchecked) })
	}
	g := scripts{rand.New(rand.NewPCG(seed.Get(), 2))}
	var runs []client.WorkflowRun
	for range 4 { // each stop sends the runs of this version to the release
		w := startNew()
		for i := range functions / 4 {
			runs = append(runs, u.start(ctx, u.t, script.Run, script.Script{Lock: fmt.Sprint(u.queue, i), Steps: g.function(2, true), Patience: patience}))
		}
		u.untilEvents(ctx, u.t, runs[len(runs)-1], 1, enums.EVENT_TYPE_ACTIVITY_TASK_SCHEDULED)
		w.Stop()
	}
	startNew()
	stopOld()

	var ofThisVersion, rejected int
	for _, run := range runs {
		u.wantClosed(ctx, run)
		events := u.history(ctx, u.t, run).GetEvents()
		ofThisVersion += len(eventsOfType(events, enums.EVENT_TYPE_MARKER_RECORDED))
		rejected += len(eventsOfType(events, enums.EVENT_TYPE_WORKFLOW_TASK_FAILED))
	}
	u.t.Logf("%d of %d runs have the present rules, and the release has failed %d tasks", ofThisVersion, len(runs), rejected)
}
