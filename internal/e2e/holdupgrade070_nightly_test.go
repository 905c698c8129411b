//go:build integration && nightly

package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"go.temporal.io/api/enums/v1"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"

	script "github.com/compozy/temporal-redis/internal/e2e/holdscript"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/seed"
)

func TestHoldsOfRelease070AndThisVersion(t *testing.T) {
	t.Parallel()
	testHoldUpgrades(t, "0.7.0", holdUpgradeTests{
		"its histories replay":       replayOldPrograms,
		"its random programs replay": replayRandomPrograms,
	}, nil)
}

func (u holdUpgrade) startPrograms(ctx context.Context, programs map[string]script.Script) map[string]client.WorkflowRun {
	runs := make(map[string]client.WorkflowRun)
	for name, program := range programs {
		program.Lock, program.Patience = u.queue+name, patience
		runs[name] = u.start(ctx, u.t, script.Run, program)
	}
	return runs
}

func replayOldPrograms(ctx context.Context, u holdUpgrade) {
	u.startOld()
	for name, run := range u.startPrograms(ctx, programRows()) {
		u.wantClosed(ctx, run)
		if *record {
			writeGolden(u.t, "programs-0.7.0/"+name, u.history(ctx, u.t, run))
		}
	}
}

func replayRandomPrograms(ctx context.Context, u holdUpgrade) {
	u.startOld()
	random := rand.New(rand.NewPCG(seed.Get(), 3))
	programs := make(map[string]script.Script)
	for i := range 10 * len(script.Habits) {
		programs[fmt.Sprint(i)] = script.Script{Habit: script.Habits[i%len(script.Habits)], Steps: randomCoroutines(random, 2)}
	}
	for _, run := range u.startPrograms(ctx, programs) {
		u.wantClosed(ctx, run)
	}
}

// randomCoroutines returns steps that race with each other. They select on no activity, whose future may be wrapped.
func randomCoroutines(random *rand.Rand, depth int) (steps []script.Step) {
	for range 2 + random.IntN(2) {
		choices := []script.Step{
			quickStep, activityStep(script.Job{Fails: true}), group(script.Leave, activityStep(lingering)),
			callbackStep(quickStep), callbackStep(timerStep(time.Millisecond)),
		}
		if depth > 0 {
			nested := group(script.Nested, randomCoroutines(random, depth-1)...)
			choices = append(choices, nested, callbackStep(nested), group(script.Go, group(script.Compensate, nested)))
		}
		steps = append(steps, choices[random.IntN(len(choices))])
	}
	return steps
}

var signalStep = script.Step{Op: script.Signal}

// pauseStep waits for a signal, and shows that in history.
var pauseStep = group(script.Ignore, group(script.Leave, timerStep(time.Hour)), signalStep)

// untilPause returns when each run has reached its nth pauseStep.
func (u holdUpgrade) untilPause(ctx context.Context, runs map[string]client.WorkflowRun, n int) {
	for name, run := range runs {
		testinfra.EventuallyContext(ctx, u.t, name+" pauses", func() bool {
			var pauses int
			for _, ev := range u.history(ctx, u.t, run).GetEvents() {
				if ev.GetTimerStartedEventAttributes().GetStartToFireTimeout().AsDuration() == time.Hour {
					pauses++
				}
			}
			return pauses >= n
		})
	}
}

// Each version runs the steps once, and replays what the other has done. No nested hold is open after an error.
func moveRunsBackAndForth(ctx context.Context, u holdUpgrade) {
	steps := group(script.Ignore,
		callbackStep(quickStep), callbackStep(timerStep(time.Millisecond)),
		group(script.Nested, group(script.Go, group(script.Nested, timerStep(24*time.Hour)))),
		group(script.Compensate, group(script.Nested, group(script.Nested, group(script.Leave, activityStep(lingering)), quickStep, failStep))),
	)
	programs := make(map[string]script.Script)
	for _, habit := range script.Habits {
		programs["habit "+string(habit)] = script.Script{Habit: habit, Steps: []script.Step{steps, pauseStep, steps, pauseStep, quickStep}}
	}
	stop := u.startNew(sdkworker.Options{})
	runs := u.startPrograms(ctx, programs)
	u.untilPause(ctx, runs, 1)
	stop()
	stop = u.startOld()
	u.resumeRows(ctx, runs)
	u.untilPause(ctx, runs, 2)
	stop()
	u.startNew(sdkworker.Options{})
	u.resumeRows(ctx, runs)
	for name, run := range runs {
		outcome := u.wantClosed(ctx, run)
		if markers := eventsOfType(u.history(ctx, u.t, run).GetEvents(), enums.EVENT_TYPE_MARKER_RECORDED); outcome != "ok" || len(markers) != 1 {
			u.t.Errorf("%s: got %s with %d markers; want a success with only the marker of the first hold", name, outcome, len(markers))
		}
	}
}
