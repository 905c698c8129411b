//go:build integration && nightly

package e2e

import (
	"context"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestHoldsOfRelease080AndThisVersion(t *testing.T) {
	t.Parallel()
	program := buildHoldWorker(t, "0.8.0")
	for name, test := range map[string]func(context.Context, holdUpgrade){
		"its canceled fan-outs replay": replayOldFanOuts,
		"its random programs replay":   replayRandomPrograms,
		"runs move between the two":    moveRunsBackAndForth,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			redisURL := redistest.Start(t).URL()
			test(testContext(t), holdUpgrade{setup: newSetup(t, redisURL), t: t, program: program, redisURL: redisURL})
		})
	}
}

func replayOldFanOuts(ctx context.Context, u holdUpgrade) {
	u.startOld()
	for name, run := range u.startPrograms(ctx, fanOutRows()) {
		u.wantClosed(ctx, run)
		if *record {
			writeGolden(u.t, "programs-0.8.0/"+name, u.history(ctx, u.t, run))
		}
	}
}
