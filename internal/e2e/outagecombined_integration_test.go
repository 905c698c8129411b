//go:build integration

package e2e

import (
	"context"
	"errors"
	"testing"
	"time"

	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/interceptor"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	redisoutage "github.com/compozy/temporal-redis/internal/connection/outage"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
	"github.com/compozy/temporal-redis/worker"
)

// replacingErrors is an interceptor that hides the errors of activities.
type replacingErrors struct {
	interceptor.WorkerInterceptorBase
	interceptor.ActivityInboundInterceptorBase
}

func (*replacingErrors) InterceptActivity(_ context.Context, next interceptor.ActivityInboundInterceptor) interceptor.ActivityInboundInterceptor {
	return &replacingErrors{ActivityInboundInterceptorBase: interceptor.ActivityInboundInterceptorBase{Next: next}}
}

func (r *replacingErrors) ExecuteActivity(ctx context.Context, in *interceptor.ExecuteActivityInput) (any, error) {
	result, err := r.Next.ExecuteActivity(ctx, in)
	if err != nil {
		err = errors.New("internal error")
	}
	return result, err
}

var withReplacedErrors = sdkworker.Options{Interceptors: []interceptor.WorkerInterceptor{new(replacingErrors)}}

func TestReplacedErrorKeepsTheDelayOfARequeue(t *testing.T) {
	t.Parallel()
	ctx, s := testContext(t), newCuttable(t, requeueingAfter(brief))
	requeues := countRequests[*workflowservice.RespondActivityTaskFailedRequest](t, s.setup)
	s.serve(t, withReplacedErrors, succeed)
	s.cut(ctx, t)
	options := attempts(1)
	options.ScheduleToCloseTimeout, options.RetryPolicy.InitialInterval = time.Hour, 2*time.Hour
	run := s.start(ctx, t, callActivities, calls{Options: options, Policy: needsRedis})
	testinfra.EventuallyContext(ctx, t, "a requeue", func() bool { return requeues.Load() > 0 })
	s.proxy.Heal()
	must(t, run.Get(ctx, nil))
}

func TestReplacedErrorLetsTheRetryWait(t *testing.T) {
	t.Parallel()
	ctx, s := testContext(t), newCuttable(t)
	s.serve(t, withReplacedErrors, cacheAndLockUses(ctx, t, s.setup)["Commit"].code)
	s.cut(ctx, t)
	run := s.start(ctx, t, callActivities, calls{Options: attempts(3)})
	s.untilWaiting(ctx, t, 1)
	s.proxy.Heal()
	must(t, run.Get(ctx, nil))
}

func TestReplacedErrorEndsAHoldThatWasLost(t *testing.T) {
	t.Parallel()
	ctx, server := testContext(t), redistest.Start(t)
	s, admin := newSetup(t, server.URL()), server.Client(t)
	s.startWorker(t, withReplacedErrors, func(r sdkworker.Registry) {
		r.RegisterWorkflow(runUse)
		register(r, "act", func(ctx context.Context) error { return admin.FlushAll(ctx).Err() })
	})
	err := s.run(ctx, t, runUse, useCall{Hold: newID(), calls: calls{Options: attempts(1)}})
	if app, ok := errors.AsType[*temporal.ApplicationError](err); !ok || app.Type() != interceptors.LeaseLost {
		t.Errorf("got %v; want LeaseLost", err)
	}
}

func pinTightly(ctx workflow.Context, id string) error {
	options := tightAttempt()
	options.HeartbeatTimeout = tight
	return onlyError(activities.PinConfigs(workflow.WithActivityOptions(ctx, options), id))
}

func TestOwnActivityGetsMoreTimeWhileRedisHangs(t *testing.T) {
	t.Parallel()
	ctx, s := testContext(t), newCuttable(t, withoutNearCache, func(o *worker.Options) { o.Redis.ReadTimeout = beyondTight })
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) { r.RegisterWorkflow(pinTightly) })
	id := s.saveAnyConfig(ctx, t).ID
	s.proxy.BlackHolePresent(faultproxy.Both) // probes succeed on new connections, so the activity starts
	must(t, s.run(ctx, t, pinTightly, id))
}

func TestCallInLineGetsMoreTimeAndHeartbeatsOnlyIfItNeedsThem(t *testing.T) {
	t.Parallel()
	ctx, s := testContext(t), newSetup(t, redistest.Shared(t).URL())
	heartbeats := countRequests[*workflowservice.RecordActivityTaskHeartbeatRequest](t, s)
	waits := make(chan time.Duration, 1)
	s.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
		defer redisoutage.BeginLine(ctx)()
		<-time.After(<-waits)
		return nil
	})
	patient, hurried := attempts(1), tightAttempt()
	patient.HeartbeatTimeout, hurried.HeartbeatTimeout = 30*time.Second, tight

	waits <- 500 * time.Millisecond
	must(t, s.run(ctx, t, callActivities, calls{Options: patient}))
	if got := heartbeats.Load(); got > 0 {
		t.Errorf("a short wait has sent %d heartbeats", got)
	}
	waits <- beyondTight
	must(t, s.run(ctx, t, callActivities, calls{Options: hurried}))
}
