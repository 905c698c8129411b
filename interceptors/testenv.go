package interceptors

import (
	"errors"
	"slices"
	"strings"
	"time"

	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"
)

// Test environments cannot allow an activity one more attempt. So there, an attempt that does not
// count ends the activity, and the workflow schedules it again.

// isOfTestEnvironment reports whether a run is one of a test environment: only servers use UUIDs as run ids.
func isOfTestEnvironment(runID string) bool {
	return runID == "default-test-run-id" || strings.HasSuffix(runID, "_RunID")
}

// untilCounted schedules an activity until it ends by an attempt that counts. Each attempt takes real
// time, so the pauses grow with the wait: to a tenth of it.
func untilCounted(ctx workflow.Context, schedule scheduler) workflow.Future {
	future, last := workflow.NewFuture(ctx)
	workflow.Go(ctx, func(ctx workflow.Context) {
		began := workflow.Now(ctx)
		for {
			one := schedule(ctx)
			delay, givenBack := delayIfGivenBack(one.Get(ctx, nil))
			if !givenBack {
				last.Chain(one)
				return
			}
			if err := workflow.Sleep(ctx, max(delay, workflow.Now(ctx).Sub(began)/10)); err != nil {
				last.SetError(err)
				return
			}
		}
	})
	return future
}

// delayIfGivenBack returns the delay before the next attempt if err says that this one does not count.
func delayIfGivenBack(err error) (delay time.Duration, givenBack bool) {
	app, isApp := errors.AsType[*temporal.ApplicationError](err)
	if !isApp || !app.NonRetryable() || app.NextRetryDelay() == 0 {
		return 0, false
	}
	ours := slices.ContainsFunc(faults, func(f fault) bool { return f.reaction == pauses && f.errType == app.Type() })
	return app.NextRetryDelay(), ours
}
