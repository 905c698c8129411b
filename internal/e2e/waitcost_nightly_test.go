//go:build integration && nightly

package e2e

import (
	"math"
	"testing"
	"time"

	sdkworker "go.temporal.io/sdk/worker"
)

// The figures are those of "Temporal's rate limit" in docs/scaling.md.
func TestWaitingActivitySendsTemporalTheDocumentedNumberOfRequests(t *testing.T) {
	t.Parallel()
	const waiters, earlyRequeues = 30, 6
	for name, test := range map[string]struct {
		startToClose, heartbeat time.Duration
		wantPerSecond           float64
	}{
		"30 minutes":           {startToClose: 30 * time.Minute, wantPerSecond: 0.13},
		"30 s":                 {startToClose: 30 * time.Second, wantPerSecond: 0.22},
		"30 s with heartbeats": {startToClose: 30 * time.Second, heartbeat: 10 * time.Second, wantPerSecond: 0.4},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			s := newCuttable(t)
			requests := countRequests[any](t, s.setup)
			worker := s.serve(t, sdkworker.Options{WorkerStopTimeout: time.Minute}, new(succeeding).act)
			s.cut(ctx, t)
			options := attempts(1)
			options.StartToCloseTimeout, options.HeartbeatTimeout = test.startToClose, test.heartbeat
			run := s.start(ctx, t, callActivities, calls{N: waiters, Options: options, Policy: needsRedis})

			s.untilAll(ctx, t, run, waiters, func(a *pendingActivity) bool { return isStarted(a) && a.GetAttempt() > earlyRequeues })
			<-time.After(5 * time.Second) // so that the next requeues are all inside the measured minute
			requests.Store(0)
			<-time.After(time.Minute) // the requests of a wait repeat after this time
			perSecond := float64(requests.Swap(0)) / waiters / time.Minute.Seconds()
			worker.Stop()
			atStop := float64(requests.Load()) / waiters
			t.Logf("%.2f requests a second, and %.1f for a stop", perSecond, atStop)
			if math.Abs(perSecond/test.wantPerSecond-1) > 0.2 || atStop > 6 {
				t.Errorf("the manual has %.2f requests a second, and up to 6 for a stop", test.wantPerSecond)
			}
		})
	}
}
