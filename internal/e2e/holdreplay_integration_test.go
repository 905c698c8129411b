//go:build integration

package e2e

import (
	"cmp"
	"errors"
	"slices"
	"testing"
	"time"

	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	script "github.com/compozy/temporal-redis/internal/e2e/holdscript"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// holdEveryWay is the workflow of the golden history "holds". Running workflows depend on these commands and their
// order, so a change that needs a new recording breaks them.
func holdEveryWay(ctx workflow.Context) error {
	ctx = workflow.WithActivityOptions(ctx, attempts(withSpare))
	act := func(ctx workflow.Context) error { return workflow.ExecuteActivity(ctx, "act").Get(ctx, nil) }
	outside := ctx

	// Nested holds, with a rejected call, a canceled activity and one that the function does not wait for.
	err := interceptors.RunLimited(ctx, "tenant", 2, func(ctx workflow.Context) error {
		return interceptors.RunLocked(ctx, "customer", func(ctx workflow.Context) error {
			_ = interceptors.RunLocked(ctx, "customer", act)
			unserved, cancel := workflow.WithCancel(workflow.WithTaskQueue(ctx, "no worker"))
			workflow.ExecuteActivity(unserved, "act")
			err := act(ctx)
			cancel()
			workflow.ExecuteActivity(ctx, "act")
			return err
		})
	})
	if err != nil {
		return err
	}

	// Two more coroutines wait for one lock. One is canceled, and the other gets it.
	waiters := workflow.NewWaitGroup(ctx)
	var canceled, next error
	err = interceptors.RunLocked(ctx, "customer", func(ctx workflow.Context) error {
		impatient, cancel := workflow.WithCancel(outside)
		waiters.Go(impatient, func(ctx workflow.Context) { canceled = interceptors.RunLocked(ctx, "customer", act) })
		waiters.Go(outside, func(ctx workflow.Context) { next = interceptors.RunLocked(ctx, "customer", act) })
		err := workflow.Sleep(ctx, 10*time.Millisecond)
		cancel()
		return errors.Join(err, act(ctx))
	})
	waiters.Wait(ctx)
	if !temporal.IsCanceledError(canceled) {
		return errors.New("the canceled waiter got the lock")
	}
	return errors.Join(err, next)
}

func TestHoldHistoriesReplay(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Start(t).URL())
	s.serveHolds(t, sdkworker.Options{}, succeed, holdEveryWay)
	run := s.start(ctx, t, holdEveryWay)
	must(t, run.Get(ctx, nil))
	plain := s.start(ctx, t, holdSteps, holding{Name: "customer"})
	must(t, plain.Get(ctx, nil))
	if *record { // "holds" is of version 0.6.0
		writeGolden(t, "holds-0.7.0/every-way", s.history(ctx, t, run))
	}

	const withPlugin = true
	r := newReplayer(t, withPlugin)
	r.RegisterWorkflow(holdEveryWay)
	must(t, r.ReplayWorkflowHistoryFromJSONFile(quiet, goldenFile("holds")))
	must(t, r.ReplayWorkflowHistoryFromJSONFile(quiet, goldenFile("holds-0.7.0/every-way")))
	must(t, r.ReplayWorkflowHistory(quiet, s.history(ctx, t, run)))

	// Only the plugin waits for the activities that a function leaves behind. Other histories replay without it.
	r = newReplayer(t, !withPlugin)
	r.RegisterWorkflow(holdSteps)
	must(t, r.ReplayWorkflowHistory(quiet, s.history(ctx, t, plain)))
}

// Real workers of each version have recorded these histories of holdRows. Record only those of a version that is not
// released yet.
func TestRecordedHoldsReplay(t *testing.T) {
	t.Parallel()
	const withPlugin = true
	r := newReplayer(t, withPlugin)
	r.RegisterWorkflow(script.Run)
	for _, version := range []string{"0.6.0", "0.7.0"} {
		for name := range holdRows {
			file := goldenFile("holds-" + version + "/" + name)
			if err := r.ReplayWorkflowHistoryFromJSONFile(quiet, file); err != nil {
				t.Errorf("%s: %v", file, err)
			}
		}
	}
}

// programRows are scripts whose commands depend on the order of coroutines, on nested holds, or on what the program's
// interceptor does.
func programRows() map[string]script.Script {
	nested := group(script.Go, group(script.Compensate, group(script.Nested, activityStep(lingering))))
	rows := map[string]script.Script{
		"nested-open-at-an-error": {Steps: []script.Step{nested, nested, quickStep, quickStep, failStep}},
		"nested-open-at-success":  {Steps: []script.Step{nested, quickStep, quickStep}},
		"nested-blocked":          {Steps: []script.Step{group(script.Go, group(script.Nested, script.Step{Op: script.Signal})), quickStep, quickStep, failStep}},
	}
	for _, habit := range script.Habits {
		rows["callbacks-"+cmp.Or(string(habit), "plain")] = script.Script{Habit: habit, Steps: []script.Step{
			callbackStep(quickStep), timerStep(time.Millisecond),
			callbackStep(timerStep(time.Millisecond)),
			group(script.Compensate, activityStep(script.Job{CancelsRun: true, Blocks: true})),
		}}
	}
	return rows
}

// fanOutRows cancel a fan-out, and start a compensation for each of its activities.
func fanOutRows() map[string]script.Script {
	const items = 6
	times := func(j script.Job) []script.Step { return slices.Repeat([]script.Step{activityStep(j)}, items) }
	steps := []script.Step{
		group(script.Leave, times(lingering)...),
		group(script.Ignore, activityStep(script.Job{CancelsRun: true, Blocks: true})),
		group(script.All, times(script.Job{IsDisconnected: true})...),
	}
	return map[string]script.Script{
		"canceled-fan-out":        {Steps: steps},
		"canceled-fan-out-nested": {Steps: []script.Step{group(script.Nested, steps...)}, Habit: script.Wraps},
	}
}

// Real workers of each version have recorded these histories, in the tests of holdupgrade*_test.go.
func TestRecordedProgramsReplay(t *testing.T) {
	t.Parallel()
	const withPlugin = true
	r := newReplayer(t, withPlugin, script.Interceptors...)
	r.RegisterWorkflow(script.Run)
	for version, rows := range map[string]map[string]script.Script{"0.7.0": programRows(), "0.8.0": fanOutRows(), "0.9.0": fanOutRows()} {
		for name := range rows {
			if err := r.ReplayWorkflowHistoryFromJSONFile(quiet, goldenFile("programs-"+version+"/"+name)); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
}
