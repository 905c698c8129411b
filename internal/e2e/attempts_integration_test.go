//go:build integration

package e2e

import (
	"context"
	"errors"
	"math"
	"testing"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/api/enums/v1"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// A worker with the plugin schedules the activity, and one without it runs the activity.
//
// Promise: no-extra-runs
func TestAttemptLimitHoldsIfOnlySomeWorkersHaveThePlugin(t *testing.T) {
	t.Parallel()
	const limit = 2
	oneSlot := sdkworker.Options{DisableWorkflowWorker: true, MaxConcurrentActivityExecutionSize: 1}
	// In the outage, a worker with the plugin takes the first attempts.
	for name, outage := range map[string]bool{"while Redis is available": false, "during an outage": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			server := redistest.Start(t)
			s := newSetup(t, server.URL(), withoutNearCache, withoutRedisRetries, requeueingAfter(10*time.Millisecond))
			s.serveWorkflows(t)
			call := calls{Options: attempts(limit), Config: s.saveAnyConfig(ctx, t)}
			var code failing

			if outage {
				server.Kill()
			}
			run := s.start(ctx, t, callActivities, call)
			if outage {
				withPlugin := s.serve(t, oneSlot, code.act)
				s.untilPending(ctx, t, run, "more attempts than the limit found Redis down", pastAttempt(limit+1))
				s.pauseActivity(ctx, t, run) // or the next attempt comes just as the worker cancels its polls, and is lost
				s.untilPending(ctx, t, run, "no attempt runs", inState(enums.PENDING_ACTIVITY_STATE_PAUSED))
				withPlugin.Stop()
				s.unpauseActivity(ctx, t, run)
			}

			plain := newPlainSetup(t)
			plain.queue = s.queue
			plain.serve(t, oneSlot, code.act)
			code.wantRuns(ctx, t, run, limit)
			if outage {
				server.MustRestart(t) // for the events that are left
			}
		})
	}
}

// firstRelease schedules activities as workers of the first release do: the configured limits are
// in the header.
type firstRelease struct{ workflow.ContextPropagator }

func (firstRelease) Inject(context.Context, workflow.HeaderWriter) error { return nil }

func (firstRelease) ExtractToWorkflow(ctx workflow.Context, _ workflow.HeaderReader) (workflow.Context, error) {
	return ctx, nil
}

func (firstRelease) InjectFromWorkflow(_ workflow.Context, header workflow.HeaderWriter) error {
	header.Set("temporal-redis", &commonpb.Payload{
		Metadata: map[string][]byte{"encoding": []byte("json/plain")},
		Data:     []byte(`{"call":1,"policy":{"pause":1},"limits":{"attempts":2,"start_to_close":30000000000,"initial":10000000,"coefficient":1}}`),
	})
	return nil
}

// In a rolling upgrade, this release runs activities that the first release scheduled.
func TestAttemptLimitHoldsForActivitiesOfTheFirstRelease(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	old := dialSetup(t, client.Options{ContextPropagators: []workflow.ContextPropagator{firstRelease{}}})
	old.serveWorkflows(t)
	s := newSetup(t, redistest.Start(t).URL())
	s.queue = old.queue
	var code failing
	s.serve(t, sdkworker.Options{DisableWorkflowWorker: true}, code.act)
	unbounded := attempts(math.MaxInt32) // the first release scheduled activities with this limit
	run := old.start(ctx, t, callActivities, calls{Options: unbounded})
	code.wantRuns(ctx, t, run, 2) // as in the header
}

const untilTheReset = "until the reset"

// actUntilTheReset is act, but after its first run the next attempt is an hour away.
func (f *failing) actUntilTheReset(ctx context.Context) error {
	err := f.act(ctx)
	if f.runs.Load() > 1 {
		return err
	}
	return temporal.NewApplicationErrorWithOptions(untilTheReset, "", temporal.ApplicationErrorOptions{NextRetryDelay: time.Hour})
}

func awaitsTheReset(a *pendingActivity) bool { return a.GetLastFailure().GetMessage() == untilTheReset }

func TestResetTakesBackTheAttemptsThatWorkersAdded(t *testing.T) {
	t.Parallel()
	const limit = 2
	ctx := testContext(t)
	s := newCuttable(t, requeueingAfter(brief))
	var code failing
	s.serve(t, sdkworker.Options{}, code.actUntilTheReset)

	s.cut(ctx, t)
	run := s.start(ctx, t, callActivities, calls{Options: attempts(limit), Policy: needsRedis})
	s.untilPending(ctx, t, run, "two attempts were requeued", pastAttempt(2))

	s.proxy.Heal()
	s.untilPending(ctx, t, run, "the code has failed once", awaitsTheReset)

	s.resetActivity(ctx, t, run)
	code.wantRuns(ctx, t, run, 1+limit) // once before the reset
}

func TestResetKeepsTheAttemptsThatAnOperatorAdded(t *testing.T) {
	t.Parallel()
	const configuredLimit, operatorsLimit = 2, 4
	ctx := testContext(t)
	s := newCuttable(t, requeueingAfter(brief))
	var code failing
	s.serve(t, sdkworker.Options{}, code.actUntilTheReset)

	run := s.start(ctx, t, callActivities, calls{Options: attempts(configuredLimit), Policy: needsRedis})
	s.untilPending(ctx, t, run, "the code has failed once", awaitsTheReset)
	s.pauseActivity(ctx, t, run) // or the update would start the next attempt
	s.setMaximumAttempts(ctx, t, run, operatorsLimit)

	s.resetActivity(ctx, t, run)
	code.wantRuns(ctx, t, run, 1+operatorsLimit) // once before the reset
}

func TestRequeueAfterAnOperatorHasLoweredTheMaximumIsNoFailure(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newCuttable(t, requeueingAfter(brief))
	var code failing
	s.serve(t, sdkworker.Options{}, code.act)

	s.cut(ctx, t)
	run := s.start(ctx, t, callActivities, calls{Options: attempts(5), Policy: needsRedis})
	s.untilPending(ctx, t, run, "two attempts were requeued", pastAttempt(2))
	s.pauseActivity(ctx, t, run) // or a requeue could overwrite the update
	var attempt int32
	s.untilPending(ctx, t, run, "the activity is paused", func(a *pendingActivity) bool {
		attempt = a.GetAttempt()
		return a.GetState() == enums.PENDING_ACTIVITY_STATE_PAUSED
	})
	s.setMaximumAttempts(ctx, t, run, 1)
	s.unpauseActivity(ctx, t, run)
	s.untilPending(ctx, t, run, "one more attempt was requeued", pastAttempt(attempt))

	s.proxy.Heal()
	code.wantRuns(ctx, t, run, 1)
}

// No worker serves the task queue, for example because its host is gone. The configured timeouts
// end the activity, as without the plugin.
func TestActivityWithoutAWorkerTimesOutAsConfigured(t *testing.T) {
	t.Parallel()
	s := newSetup(t, redistest.Shared(t).URL())
	s.serveWorkflows(t)
	ref := s.saveAnyConfig(testContext(t), t)
	for name, options := range map[string]workflow.ActivityOptions{
		"schedule-to-start": {ScheduleToStartTimeout: time.Second, StartToCloseTimeout: time.Minute},
		"schedule-to-close": {ScheduleToCloseTimeout: time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			options.TaskQueue = "a host that is gone"
			began := time.Now()
			err := s.run(ctx, t, callActivities, calls{Options: options, Config: ref})
			if !errors.As(err, new(*temporal.TimeoutError)) || time.Since(began) > 20*time.Second {
				t.Errorf("got %v after %v; want a timeout after a second", err, time.Since(began))
			}
		})
	}
}
