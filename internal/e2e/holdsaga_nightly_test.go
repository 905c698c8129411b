//go:build integration && nightly

package e2e

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/worker"
)

// The refund has one attempt, and timeouts that are far shorter than its wait.
func TestCompensationWaitsAtMostAMinuteForTheCanceledActivity(t *testing.T) {
	t.Parallel()
	short := attempts(1)
	short.StartToCloseTimeout, short.HeartbeatTimeout = 15*time.Second, 10*time.Second
	bounded := short
	bounded.ScheduleToCloseTimeout = 20 * time.Second
	for name, test := range map[string]struct {
		saga     saga
		onClient bool
	}{
		"scheduled immediately":     {saga{Refund: bounded}, true},
		"scheduled later":           {saga{Refund: bounded, Delay: 30 * time.Second}, true},
		"plugin on the worker only": {saga{Refund: short}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			var o sdkworker.Options
			s := newSetupOn(t, test.onClient, client.Options{}, &o)
			run := s.startSaga(ctx, t, o, test.saga)
			canceled := time.Now()
			testinfra.EventuallyContext(ctx, t, "the refund runs", run.hasRefunded.Load)
			if waited := time.Since(canceled); waited < 59*time.Second || waited > 70*time.Second {
				t.Errorf("the refund has started %v after the cancellation; want a minute", waited)
			}
			run.endCharge()
			must(t, run.Get(ctx, nil))
		})
	}
}

// It is not parallel to other tests, which under the race detector can delay the refund by seconds.
func TestCompensationWhoseTimeoutCannotBeExtendedStartsInItsLastAttempt(t *testing.T) {
	const timeout = 10 * time.Second
	for name, test := range map[string]struct {
		updates         codes.Code // the response to UpdateActivityOptions
		asksForTime     interceptors.Mode
		onlyOnWorker    bool
		attempts        int32
		scheduleToClose time.Duration
		startsIn        int32 // the attempt; 0: the refund waits for the whole minute
	}{
		"denied, one attempt":            {updates: codes.PermissionDenied, attempts: 1, startsIn: 1},
		"denied, three attempts":         {updates: codes.PermissionDenied, attempts: 3, startsIn: 3},
		"denied, schedule-to-close":      {updates: codes.PermissionDenied, scheduleToClose: 28 * time.Second, startsIn: 2},
		"denied, unlimited attempts":     {updates: codes.PermissionDenied},
		"throttled":                      {updates: codes.ResourceExhausted, attempts: 1, startsIn: 1},
		"turned off, one attempt":        {asksForTime: interceptors.Off, attempts: 1, startsIn: 1},
		"turned off, unlimited attempts": {asksForTime: interceptors.Off},
		"plugin on the worker only":      {onlyOnWorker: true, scheduleToClose: 20 * time.Second, startsIn: 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			var c client.Options
			c.ConnectionOptions.DialOptions = []grpc.DialOption{requestHook(func(_ context.Context, request any) error {
				if is[*workflowservice.UpdateActivityOptionsRequest](request) {
					return status.Error(test.updates, "by the test")
				}
				return nil
			}).dialOption()}
			var o sdkworker.Options
			var log telemetrytest.Log
			s := newSetupOn(t, !test.onlyOnWorker, c, &o, func(o *worker.Options) {
				o.Pause.Attempts, o.Logger = test.asksForTime, slog.New(slog.NewTextHandler(&log, nil))
			})
			refund := attempts(test.attempts)
			refund.StartToCloseTimeout, refund.ScheduleToCloseTimeout = timeout, test.scheduleToClose
			run := s.startSaga(ctx, t, o, saga{Refund: refund})
			canceled := time.Now()
			testinfra.EventuallyContext(ctx, t, "the refund runs", run.hasRefunded.Load)

			waited, used := time.Since(canceled), time.Since(run.refund.StartedTime)
			hasWarned := len(logLines(&log, "cannot be extended")) > 0
			if test.startsIn == 0 && (waited < 59*time.Second || hasWarned) {
				t.Errorf("the refund has started after %v, with a warning: %t; want a minute, and no warning", waited, hasWarned)
			}
			if test.startsIn > 0 && (run.refund.Attempt != test.startsIn || used > timeout/2 || !hasWarned) {
				t.Errorf("the refund has started %v into attempt %d, with a warning: %t; want the first half of attempt %d, and a warning",
					used, run.refund.Attempt, hasWarned, test.startsIn)
			}
			run.endCharge()
			must(t, run.Get(ctx, nil))
		})
	}
}
