//go:build integration && nightly

package e2e

import (
	"context"
	"math/rand/v2"
	"testing"
	"time"

	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/internal/testinfra/seed"
)

func init() { minComparedPercent = 90 }

// It is not parallel to other tests, which would delay the server's timers.
func TestUndocumented_RetriesAfterEachKindOfWaitAreAsWithoutThePlugin(t *testing.T) {
	needsLock := func(a *retried) { a.Lock = newID() }
	needsHold := func(a *retried) { a.Hold = newID() }
	for name, row := range map[string]retryParity{
		"a short outage":              {needs: needsOnlyRedis},
		"an outage":                   {needs: needsOnlyRedis, requeues: 3},
		"an outage between two runs":  {needs: needsOnlyRedis, requeues: 3, runsBefore: 1},
		"an outage before a hold":     {needs: needsHold, requeues: 3},
		"an outage inside a hold":     {needs: needsHold, requeues: 3, runsBefore: 1},
		"a lock":                      {needs: needsLock, requeues: 3},
		"a lock behind a queue limit": {needs: needsLock, requeues: 3, queueLimit: 20},
	} {
		r := rand.New(rand.NewPCG(seed.Get(), uint64(len(name))))
		for range 5 {
			timeout := []runEnd{byTimeout, byTimeout, byHeartbeatTimeout}[r.IntN(3)]
			ends := []runEnd{timeout, timeout, byFailure}
			r.Shuffle(len(ends), func(i, j int) { ends[i], ends[j] = ends[j], ends[i] })
			if row.runsBefore > 0 {
				ends[0] = byLongDelay
			}
			row.activities = append(row.activities, ends)
		}
		row.noise = 2500 * time.Millisecond
		t.Run(name, row.test)
	}
	t.Run("attempts that end in an interceptor", retryParity{
		activities: [][]runEnd{{byFailure, byEarlyFailure, byEarlyFailure}, {byFailure, byEarlyTimeout, byEarlyTimeout}},
		policy:     &temporal.RetryPolicy{BackoffCoefficient: 3},
		needs:      needsLock, requeues: 3, noise: 2500 * time.Millisecond,
	}.test)
}

func TestOperatorRestoresTheOptionsOfARequeuedActivity(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newCuttable(t, waitingForLocks(3*time.Second))
	seen := make(chan time.Duration, 1)
	s.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
		seen <- activity.GetInfo(ctx).RetryPolicy.MaximumInterval
		return nil
	})
	lease := s.hold(ctx, t, s.queue)
	run := s.start(ctx, t, callActivities, calls{Options: compozyOptions, Lock: s.queue})
	configured := compozyOptions.RetryPolicy.MaximumInterval
	s.untilPending(ctx, t, run, "the maximum interval is lowered", func(a *pendingActivity) bool {
		return a.GetActivityOptions().GetRetryPolicy().GetMaximumInterval().AsDuration() < configured
	})

	_, err := s.client.WorkflowService().UpdateActivityOptions(ctx, &workflowservice.UpdateActivityOptionsRequest{
		Namespace: "default", Execution: executionOf(run), Activity: &workflowservice.UpdateActivityOptionsRequest_Type{Type: "act"},
		RestoreOriginal: true,
	})
	must(t, err)
	s.untilPending(ctx, t, run, "the activity keeps waiting", pastAttempt(3))
	must(t, lease.Release(ctx))
	must(t, run.Get(ctx, nil))
	if got := <-seen; got != configured {
		t.Errorf("the code saw a maximum interval of %v; want %v", got, configured)
	}
}
