//go:build integration

package e2e

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	activitypb "go.temporal.io/api/activity/v1"
	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/api/enums/v1"
	workflowpb "go.temporal.io/api/workflow/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/fieldmaskpb"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
	"github.com/compozy/temporal-redis/worker"
)

// The tests here need the server to give a running attempt more time, which its manual does not promise.
// CONTRIBUTING.md says how to run them on another version.

// tight is a time-out that the waits of these tests outlast.
const tight = 4 * time.Second

// once are options for one attempt with tight time-outs.
func once() workflow.ActivityOptions {
	return workflow.ActivityOptions{StartToCloseTimeout: tight, ScheduleToCloseTimeout: tight + time.Second, RetryPolicy: &temporal.RetryPolicy{MaximumAttempts: 1}}
}

var needsRedis = interceptors.Policy{Pause: interceptors.On}

// cuttable is a setup whose way to Redis the test can cut.
type cuttable struct {
	*setup
	proxy  *faultproxy.Proxy
	direct string // the URL of its Redis, past the proxy
	log    *logBuffer
}

func newCuttable(t *testing.T, change func(*worker.Options), dial ...grpc.DialOption) *cuttable {
	t.Helper()
	server := redistest.Shared(t)
	c := &cuttable{proxy: faultproxy.Start(t, server.Addr()), direct: server.URL(), log: new(logBuffer)}
	c.setup = newSetup(t, "redis://"+c.proxy.Addr(), func(o *worker.Options) {
		o.Redis.MaxRetries, o.Logger = -1, slog.New(slog.NewTextHandler(c.log, nil))
		o.FlushTimeout = time.Second // workers stop in outages
		if change != nil {
			change(o)
		}
	}, dial...)
	t.Cleanup(func() { // for the events that are left
		c.proxy.Heal()
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		eventually(ctx, t, "the events are sent", func() bool { return c.plugin.Flush(ctx) == nil })
	})
	return c
}

// cut begins an outage, and waits until the worker has noticed it.
func (c *cuttable) cut(ctx context.Context, t *testing.T) {
	t.Helper()
	c.proxy.ResetCommands()
	eventually(ctx, t, "the worker notices the outage", func() bool { return !c.ready(t) })
}

// untilWaiting waits until so many attempts wait for Redis.
func (c *cuttable) untilWaiting(ctx context.Context, t *testing.T, n int) {
	t.Helper()
	eventually(ctx, t, fmt.Sprint(n, " attempts wait"), func() bool { return c.hasMetric(t, fmt.Sprint("redis_activities_holding ", n)) })
}

// outlast lets the tight time-outs pass.
func outlast() { <-time.After(tight + 2*time.Second) }

// timeLeft returns how long ctx lasts.
func timeLeft(ctx context.Context) time.Duration {
	deadline, _ := ctx.Deadline()
	return time.Until(deadline)
}

// isStarted reports whether a worker has the attempt.
func isStarted(a *workflowpb.PendingActivityInfo) bool {
	return a.GetState() == enums.PENDING_ACTIVITY_STATE_STARTED
}

// pendingOf returns the server's view of the activity that ctx belongs to.
func pendingOf(ctx context.Context) *workflowpb.PendingActivityInfo {
	described, _ := activity.GetClient(ctx).DescribeWorkflowExecution(ctx, activity.GetInfo(ctx).WorkflowExecution.ID, "")
	return described.GetPendingActivities()[0]
}

// Promise: An outage uses none of your attempts and time-outs
func TestWaitTakesNeitherTimeNorSlot(t *testing.T) {
	t.Parallel()
	ctx, s := testContext(t), newCuttable(t, nil)
	var running, runs atomic.Int32
	s.serve(t, sdkworker.Options{MaxConcurrentActivityExecutionSize: 1}, func(ctx context.Context) error {
		defer running.Add(-1)
		runs.Add(1)
		if n := running.Add(1); n > 1 {
			t.Errorf("%d activities run in one slot", n)
		}
		if left := timeLeft(ctx); left > tight || left < tight/2 {
			t.Errorf("the code has %v; want %v", left, tight)
		}
		<-time.After(50 * time.Millisecond) // so that an overlap would show
		return nil
	})
	s.cut(ctx, t)
	withHeartbeats := once()
	withHeartbeats.HeartbeatTimeout = tight
	waiting := []client.WorkflowRun{
		s.start(ctx, t, callActivities, calls{N: 2, Options: once(), Policy: needsRedis}),
		s.start(ctx, t, callActivities, calls{Options: withHeartbeats, Policy: interceptors.Critical}),
	}
	s.untilWaiting(ctx, t, 3)
	if err := s.start(ctx, t, callActivities, calls{Options: once()}).Get(ctx, nil); err != nil {
		t.Errorf("an activity that needs no Redis: %v", err)
	}
	outlast()
	s.proxy.Heal()
	for _, run := range waiting {
		must(t, run.Get(ctx, nil))
	}
	if runs.Load() != 4 {
		t.Errorf("the code ran %d times; want 4", runs.Load())
	}
}

// With a tuner of the host's, attempts wait in their slots, and so only half of them do.
//
// Promise: Activities that wait take no slot
func TestWaitLeavesSlotsOfAHostsTuner(t *testing.T) {
	t.Parallel()
	ctx, s := testContext(t), newCuttable(t, nil)
	tuner, err := sdkworker.NewFixedSizeTuner(sdkworker.FixedSizeTunerOptions{NumActivitySlots: 2})
	must(t, err)
	s.serve(t, sdkworker.Options{Tuner: tuner}, func(context.Context) error { return nil })
	s.cut(ctx, t)
	first := s.start(ctx, t, callActivities, calls{Options: attempts(1), Policy: needsRedis})
	s.untilWaiting(ctx, t, 1)
	others := s.start(ctx, t, callActivities, calls{N: 2, Options: attempts(1), Policy: needsRedis})
	s.untilPending(ctx, t, others, "an attempt was given back", func(a *workflowpb.PendingActivityInfo) bool { return a.GetAttempt() > 1 })
	must(t, s.start(ctx, t, callActivities, calls{Options: attempts(1)}).Get(ctx, nil))
	s.proxy.Heal()
	must(t, errors.Join(first.Get(ctx, nil), others.Get(ctx, nil)))
}

// besideASession runs one activity in a session and one outside of it.
func besideASession(ctx workflow.Context) error {
	ctx = workflow.WithActivityOptions(ctx, attempts(1))
	session, err := workflow.CreateSession(ctx, &workflow.SessionOptions{CreationTimeout: time.Minute, ExecutionTimeout: time.Minute})
	if err != nil {
		return err
	}
	defer workflow.CompleteSession(session)
	inside, outside := workflow.ExecuteActivity(session, "act"), workflow.ExecuteActivity(ctx, "act")
	return errors.Join(inside.Get(ctx, nil), outside.Get(ctx, nil))
}

// The SDK gives activities in sessions slots of their own.
func TestWaitLeavesSessionsTheirSlots(t *testing.T) {
	t.Parallel()
	ctx, s, seen := testContext(t), newSetup(t, redistest.Shared(t).URL(), nil), newOverlaps(2)
	s.startWorker(t, sdkworker.Options{EnableSessionWorker: true, MaxConcurrentActivityExecutionSize: 1}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(besideASession)
		r.RegisterActivityWithOptions(func(ctx context.Context) error { return seen.charge(ctx, payment{}) }, activity.RegisterOptions{Name: "act"})
	})
	must(t, s.start(ctx, t, besideASession).Get(ctx, nil))
}

func TestWaitThatIsShortNeedsNoRequest(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	ctx, s := testContext(t), newCuttable(t, nil, beforeRequests(func(_ context.Context, request any) {
		if _, is := request.(*workflowservice.UpdateActivityOptionsRequest); is {
			requests.Add(1)
		}
	}))
	s.serve(t, sdkworker.Options{}, func(context.Context) error { return nil })
	s.cut(ctx, t)
	run := s.start(ctx, t, callActivities, calls{Options: compozyOptions, Policy: needsRedis})
	s.untilWaiting(ctx, t, 1)
	s.proxy.Heal()
	if err := run.Get(ctx, nil); err != nil || requests.Load() > 0 {
		t.Errorf("got %v after %d requests; want none of both", err, requests.Load())
	}
}

// update changes options of the run's activity, as an operator does.
func (s *setup) update(ctx context.Context, t *testing.T, run client.WorkflowRun, o *activitypb.ActivityOptions, fields ...string) {
	t.Helper()
	_, err := s.client.WorkflowService().UpdateActivityOptions(ctx, &workflowservice.UpdateActivityOptionsRequest{
		Namespace: "default", Execution: &commonpb.WorkflowExecution{WorkflowId: run.GetID()},
		Activity:        &workflowservice.UpdateActivityOptionsRequest_Type{Type: "act"},
		ActivityOptions: o, UpdateMask: &fieldmaskpb.FieldMask{Paths: fields},
	})
	must(t, err)
}

// tries collects the attempts as the code sees them.
type tries struct {
	mu   sync.Mutex
	seen []string
}

// failOnce is code whose first attempt fails.
func (s *tries) failOnce(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	info := activity.GetInfo(ctx)
	s.seen = append(s.seen, fmt.Sprint(info.Attempt, " of ", info.RetryPolicy.MaximumAttempts))
	if len(s.seen) == 1 {
		return errors.New("the first one fails")
	}
	return activities.Progress(ctx, "done")
}

func (s *tries) want(t *testing.T, want ...string) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Equal(s.seen, want) {
		t.Errorf("the code saw the attempts %q; want %q", s.seen, want)
	}
}

func TestWaitEndsWithAnAttemptThatDoesNotCount(t *testing.T) {
	t.Parallel()
	for _, bound := range []int32{2, 0} {
		t.Run(fmt.Sprint("MaximumAttempts ", bound), func(t *testing.T) {
			t.Parallel()
			ctx, s := testContext(t), newCuttable(t, func(o *worker.Options) { o.Pause.HoldFor, o.RetryDelay = brief, brief })
			var code tries
			s.serve(t, sdkworker.Options{}, code.failOnce)
			s.cut(ctx, t)
			run := s.start(ctx, t, callActivities, calls{Options: attempts(bound), Policy: needsRedis})
			s.untilPending(ctx, t, run, "three attempts were given back", func(a *workflowpb.PendingActivityInfo) bool { return a.GetAttempt() > 3 })
			s.proxy.Heal()
			must(t, run.Get(ctx, nil))
			code.want(t, fmt.Sprint("1 of ", bound), fmt.Sprint("2 of ", bound))
			for _, ev := range s.watch(ctx, t, run.GetID())() {
				if ev.Data != nil && ev.Try != 2 {
					t.Errorf("the progress of attempt %d has the try %d; want 2", ev.Attempt, ev.Try)
				}
			}
		})
	}
}

// brief is a short HoldFor, so that the following steps happen soon.
const brief = 50 * time.Millisecond

// Attempts that an operator adds are not taken for ones that were given back.
func TestWaitDoesNotHideAnOperatorsAttempts(t *testing.T) {
	t.Parallel()
	ctx, s := testContext(t), newSetup(t, redistest.Shared(t).URL(), nil)
	var code tries
	updated := make(chan struct{})
	s.serve(t, sdkworker.Options{DisableEagerActivities: true}, func(ctx context.Context) error {
		<-updated
		return code.failOnce(ctx)
	})
	run := s.start(ctx, t, callActivities, calls{Options: attempts(1), Policy: needsRedis})
	s.untilPending(ctx, t, run, "the first attempt runs", isStarted)
	s.update(ctx, t, run, &activitypb.ActivityOptions{RetryPolicy: &commonpb.RetryPolicy{MaximumAttempts: 2}}, "retry_policy.maximum_attempts")
	close(updated)
	must(t, run.Get(ctx, nil))
	code.want(t, "1 of 1", "2 of 2")
}

// A client without the plugin can share the connection of one that has it.
func TestWaitLeavesOtherWorkersTheirDeadline(t *testing.T) {
	t.Parallel()
	ctx, s := testContext(t), newSetup(t, redistest.Shared(t).URL(), nil)
	shared, err := client.NewClientFromExisting(s.client, client.Options{Logger: quiet})
	must(t, err)
	t.Cleanup(shared.Close)
	plain := &setup{client: shared, queue: newID()}
	plain.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
		if left := timeLeft(ctx); left > time.Minute {
			return fmt.Errorf("the code has %v", left)
		}
		return nil
	})
	for _, eager := range []bool{true, false} {
		options := attempts(1)
		options.DisableEagerExecution = !eager
		must(t, plain.start(ctx, t, callActivities, calls{Options: options}).Get(ctx, nil))
	}
}

// An activity that completes by its token has its start-to-close time from the start of its code.
func TestWaitIsAddedBeforeAResultIsPending(t *testing.T) {
	t.Parallel()
	ctx, s := testContext(t), newCuttable(t, nil)
	token := make(chan []byte, 1)
	s.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
		token <- activity.GetInfo(ctx).TaskToken
		return activity.ErrResultPending
	})
	s.cut(ctx, t)
	run := s.start(ctx, t, callActivities, calls{Options: attempts(1), Policy: needsRedis})
	s.untilWaiting(ctx, t, 1)
	<-time.After(time.Second)
	s.proxy.Heal()
	s.untilPending(ctx, t, run, "the wait is added", func(a *workflowpb.PendingActivityInfo) bool {
		return a.GetActivityOptions().GetStartToCloseTimeout().AsDuration() > attempts(1).StartToCloseTimeout+time.Second
	})
	must(t, s.client.CompleteActivity(ctx, <-token, nil, nil))
	must(t, run.Get(ctx, nil))
}
