//go:build integration

package e2e

import (
	"bytes"
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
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
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// replacingErrors is an interceptor that hides the errors of activities.
type replacingErrors struct {
	interceptor.WorkerInterceptorBase
	interceptor.ActivityInboundInterceptorBase
}

func (*replacingErrors) InterceptActivity(_ context.Context, next interceptor.ActivityInboundInterceptor) interceptor.ActivityInboundInterceptor {
	return &replacingErrors{Next: next}
}

func (r *replacingErrors) ExecuteActivity(ctx context.Context, in *interceptor.ExecuteActivityInput) (any, error) {
	result, err := r.Next.ExecuteActivity(ctx, in)
	if err != nil {
		err = errors.New("internal error")
	}
	return result, err
}

var withReplacedErrors = sdkworker.Options{Interceptors: []interceptor.WorkerInterceptor{new(replacingErrors)}}

func TestRequeueKeepsItsDelayIfAnInterceptorReplacesTheError(t *testing.T) {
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

func TestRetryWaitsForRedisIfAnInterceptorReplacesTheError(t *testing.T) {
	t.Parallel()
	ctx, s := testContext(t), newCuttable(t)
	s.serve(t, withReplacedErrors, cacheAndLockUses(ctx, t, s.setup)["Commit"].code)
	s.cut(ctx, t)
	run := s.start(ctx, t, callActivities, calls{Options: attempts(3)})
	s.untilWaiting(ctx, t, 1)
	s.proxy.Heal()
	must(t, run.Get(ctx, nil))
}

func TestLostHoldFailsWithLeaseLostIfAnInterceptorReplacesTheError(t *testing.T) {
	t.Parallel()
	ctx, server := testContext(t), redistest.Start(t)
	s, admin := newSetup(t, server.URL()), server.Client(t)
	s.startWorker(t, withReplacedErrors, func(r sdkworker.Registry) {
		r.RegisterWorkflow(runUse)
		register(r, "act", func(ctx context.Context) error { return admin.FlushAll(ctx).Err() })
	})
	err := s.run(ctx, t, runUse, useCall{Hold: newID(), Options: attempts(1)})
	if app, ok := errors.AsType[*temporal.ApplicationError](err); !ok || app.Type() != interceptors.LeaseLost {
		t.Errorf("got %v; want LeaseLost", err)
	}
}

func pinTightly(ctx workflow.Context, id string) error {
	options := tightAttempt()
	options.HeartbeatTimeout = tight
	return onlyError(activities.PinConfigs(workflow.WithActivityOptions(ctx, options), id))
}

// hangingOnce is a connection that delays the first request with a text, while the health monitor's probes pass.
type hangingOnce struct {
	net.Conn
	text    string
	isArmed *atomic.Bool
}

func (h hangingOnce) Write(request []byte) (int, error) {
	if bytes.Contains(request, []byte(h.text)) && h.isArmed.Swap(false) {
		<-time.After(beyondTight)
	}
	return h.Conn.Write(request)
}

func TestOwnActivityGetsMoreTimeWhileRedisHangs(t *testing.T) {
	t.Parallel()
	ctx, id, isArmed := testContext(t), newID(), new(atomic.Bool)
	options := redistest.Shared(t).Options()
	options.Dialer = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		return hangingOnce{Conn: conn, text: id, isArmed: isArmed}, err
	}
	own := redis.NewClient(options)
	t.Cleanup(func() { _ = own.Close() })
	s := newSetup(t, "", withoutNearCache, func(o *worker.Options) { o.Redis.Client = own })
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) { r.RegisterWorkflow(pinTightly) })
	s.save(ctx, t, redisstate.Entry{ID: id, Value: 1})
	isArmed.Store(true)
	if err := s.run(ctx, t, pinTightly, id); err != nil || isArmed.Load() {
		t.Errorf("got %v; want a success after a request that hung", err)
	}
}

func TestQueuedRedisCallExtendsTheTimeoutAndHeartbeatsOnlyIfNeeded(t *testing.T) {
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
