//go:build integration && nightly

package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"go.temporal.io/sdk/client"

	script "github.com/compozy/temporal-redis/internal/e2e/holdscript"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/seed"
)

func TestHoldsOfRelease070AndThisVersion(t *testing.T) {
	t.Parallel()
	program := buildHoldWorker(t, "0.7.0")
	for name, test := range map[string]func(context.Context, holdUpgrade){
		"its histories replay":       replayOldPrograms,
		"its random programs replay": replayRandomPrograms,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			redisURL := redistest.Start(t).URL()
			test(testContext(t), holdUpgrade{setup: newSetup(t, redisURL), t: t, program: program, redisURL: redisURL})
		})
	}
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
