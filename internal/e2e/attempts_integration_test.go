//go:build integration

package e2e

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"testing"
	"time"

	activitypb "go.temporal.io/api/activity/v1"
	commonpb "go.temporal.io/api/common/v1"
	workflowpb "go.temporal.io/api/workflow/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/worker"
)

// failing is the code of an activity that always fails. It counts its runs.
type failing struct{ runs atomic.Int32 }

func (f *failing) act(context.Context) error {
	f.runs.Add(1)
	return errors.New("always fails")
}

// wantRuns waits until the workflow fails, and checks how often the activity's code ran.
func (f *failing) wantRuns(ctx context.Context, t *testing.T, run client.WorkflowRun, want int32) {
	t.Helper()
	if err := run.Get(ctx, nil); err == nil || f.runs.Load() != want {
		t.Errorf("got %d runs and the error %v; want %d runs and an error", f.runs.Load(), err, want)
	}
}

// A worker with the plugin schedules the activity, and one without it runs the activity.
//
// Promise: No worker runs your code more often than you allowed
func TestAttemptLimitHoldsIfOnlySomeWorkersHaveThePlugin(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		options workflow.ActivityOptions
		away    bool // Redis is down at first, and a worker with the plugin takes the first attempts
		want    int32
	}{
		"limit of attempts":                   {options: attempts(2), want: 2},
		"limit of attempts, during an outage": {options: attempts(2), away: true, want: 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, server := testContext(t), redistest.Start(t)
			s := newSetup(t, server.URL(), func(o *worker.Options) {
				o.Redis.NearCacheBytes, o.Redis.MaxRetries = -1, -1
				o.RetryDelay, o.Pause.HoldFor = 10*time.Millisecond, 10*time.Millisecond
			})
			s.serveWorkflows(t)
			call, code := calls{Options: test.options, Config: s.save(ctx, t, anyConfig)[0]}, &failing{}
			one := sdkworker.Options{DisableWorkflowWorker: true, MaxConcurrentActivityExecutionSize: 1}
			if test.away {
				server.Kill()
			}
			run := s.start(ctx, t, callActivities, call)
			if test.away {
				paused := s.serve(t, one, code.act)
				s.untilPending(ctx, t, run, "more attempts than the limit found Redis down", func(a *workflowpb.PendingActivityInfo) bool {
					return a.GetAttempt() > test.want+1
				})
				paused.Stop()
			}
			plain := newPlainSetup(t)
			plain.queue = s.queue
			plain.serve(t, one, code.act)
			code.wantRuns(ctx, t, run, test.want)
			if test.away {
				server.MustRestart(t)
			}
		})
	}
}

// firstRelease schedules activities as workers of the first release do: the author's limits are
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
	s := newSetup(t, redistest.Start(t).URL(), nil)
	s.queue = old.queue
	var code failing
	s.serve(t, sdkworker.Options{DisableWorkflowWorker: true}, code.act)
	unbounded := attempts(math.MaxInt32) // the first release scheduled activities with this limit
	code.wantRuns(ctx, t, old.start(ctx, t, callActivities, calls{Options: unbounded}), 2)
}

// A reset takes back the attempts that workers added in an outage, and no others.
func TestAttemptLimitHoldsAfterAReset(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		outage bool
		want   int32 // runs after the reset
	}{
		"workers added attempts": {outage: true, want: 2},
		"an operator did":        {want: 4},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, s := testContext(t), newCuttable(t, func(o *worker.Options) { o.Pause.HoldFor, o.RetryDelay = brief, brief })
			var code failing
			s.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
				if err := code.act(ctx); code.runs.Load() > 1 {
					return err
				}
				return temporal.NewApplicationErrorWithOptions("until the reset", "", temporal.ApplicationErrorOptions{NextRetryDelay: time.Hour})
			})
			if test.outage {
				s.cut(ctx, t)
			}
			run := s.start(ctx, t, callActivities, calls{Options: attempts(2), Policy: needsRedis})
			if test.outage {
				s.untilPending(ctx, t, run, "two attempts were given back", func(a *workflowpb.PendingActivityInfo) bool { return a.GetAttempt() > 2 })
				s.proxy.Heal()
			}
			s.untilPending(ctx, t, run, "the code has failed once", func(a *workflowpb.PendingActivityInfo) bool {
				return a.GetLastFailure().GetMessage() == "until the reset"
			})
			operator, execution := s.client.WorkflowService(), &commonpb.WorkflowExecution{WorkflowId: run.GetID(), RunId: run.GetRunID()}
			if !test.outage {
				_, err := operator.PauseActivity(ctx, &workflowservice.PauseActivityRequest{ // an update would start the next attempt
					Namespace: "default", Execution: execution, Activity: &workflowservice.PauseActivityRequest_Type{Type: "act"},
				})
				must(t, err)
				s.update(ctx, t, run, &activitypb.ActivityOptions{RetryPolicy: &commonpb.RetryPolicy{MaximumAttempts: 4}}, "retry_policy.maximum_attempts")
			}
			_, err := operator.ResetActivity(ctx, &workflowservice.ResetActivityRequest{
				Namespace: "default", Execution: execution, Activity: &workflowservice.ResetActivityRequest_Type{Type: "act"},
			})
			must(t, err)
			code.wantRuns(ctx, t, run, 1+test.want) // once before the reset
		})
	}
}

// No worker serves the task queue, for example because its host is gone. The activity ends by the
// author's time-outs, as without the plugin.
func TestMissingWorkerEndsAnActivityInTheAuthorsTime(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL(), nil)
	s.serveWorkflows(t)
	ref := s.save(ctx, t, anyConfig)[0]
	for name, options := range map[string]workflow.ActivityOptions{
		"schedule-to-start": {ScheduleToStartTimeout: time.Second, StartToCloseTimeout: time.Minute},
		"schedule-to-close": {ScheduleToCloseTimeout: time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			options.TaskQueue = "a host that is gone"
			began := time.Now()
			err := s.start(ctx, t, callActivities, calls{Options: options, Config: ref}).Get(ctx, nil)
			if !errors.As(err, new(*temporal.TimeoutError)) || time.Since(began) > 20*time.Second {
				t.Errorf("got %v after %v; want a time-out after a second", err, time.Since(began))
			}
		})
	}
}

// A host can give one instance of the plugin to the client and another to the worker.
func TestTwoInstancesOfThePluginActAsOne(t *testing.T) {
	t.Parallel()
	ctx, url := testContext(t), redistest.Start(t).URL()
	critical := func(o *worker.Options) { o.Policies = map[string]interceptors.Policy{"act": interceptors.Critical} }
	s, second, other := newSetup(t, url, critical), newSetup(t, url, critical), newSetup(t, url, nil)
	var code failing
	s.serve(t, sdkworker.Options{Plugins: []sdkworker.Plugin{second.plugin}}, code.act)
	run := s.start(ctx, t, callActivities, calls{Options: attempts(2), Config: s.save(ctx, t, anyConfig)[0]})
	code.wantRuns(ctx, t, run, 2)
	if err := sdkworker.New(s.client, s.queue, sdkworker.Options{Plugins: []sdkworker.Plugin{other.plugin}}).Start(); err == nil {
		t.Error("the worker starts with a second instance that has other policies; want an error")
	}
}
