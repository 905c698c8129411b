//go:build integration

package e2e

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// The tests here need the server to give a running attempt more time, which its documentation does not promise.
// docs/contributing.md says how to run them on another version.

// timeLeft returns how long ctx lasts.
func timeLeft(ctx context.Context) time.Duration {
	deadline, _ := ctx.Deadline()
	return time.Until(deadline)
}

// Promise: outage-uses-no-attempts
func TestUndocumented_WaitTakesNeitherTimeNorSlot(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newCuttable(t)
	var running, runs atomic.Int32
	s.serve(t, sdkworker.Options{MaxConcurrentActivityExecutionSize: 1}, func(ctx context.Context) error {
		runs.Add(1)
		n := running.Add(1)
		defer running.Add(-1)
		if n > 1 {
			t.Errorf("%d activities run in one slot", n)
		}
		if left := timeLeft(ctx); left > tight || left < tight-2*time.Second {
			t.Errorf("the code has %v; want %v", left, tight)
		}
		<-time.After(50 * time.Millisecond) // so that an overlap would show
		return nil
	})

	s.cut(ctx, t)
	withHeartbeats := tightAttempt()
	withHeartbeats.HeartbeatTimeout = tight
	waiting := []client.WorkflowRun{
		s.start(ctx, t, callActivities, calls{N: 2, Options: tightAttempt(), Policy: needsRedis}),
		s.start(ctx, t, callActivities, calls{Options: withHeartbeats, Policy: interceptors.Critical}),
	}
	s.untilWaiting(ctx, t, 3)
	if err := s.run(ctx, t, callActivities, calls{Options: tightAttempt()}); err != nil {
		t.Errorf("an activity that needs no Redis: %v", err)
	}
	<-time.After(beyondTight)

	s.proxy.Heal()
	for _, run := range waiting {
		must(t, run.Get(ctx, nil))
	}
	if runs.Load() != 4 {
		t.Errorf("the code ran %d times; want 4", runs.Load())
	}
}

// Promise: waiters-take-no-slot
func TestUndocumented_WaitFreesSlotsOfAProgramsTuner(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newCuttable(t)
	tuner, err := sdkworker.NewFixedSizeTuner(sdkworker.FixedSizeTunerOptions{NumActivitySlots: 2})
	must(t, err)
	s.serve(t, sdkworker.Options{Tuner: tuner}, succeed)

	s.cut(ctx, t)
	waiting := s.start(ctx, t, callActivities, calls{N: 5, Options: attempts(1), Policy: needsRedis})
	s.untilWaiting(ctx, t, 5)
	must(t, s.run(ctx, t, callActivities, calls{Options: attempts(1)}))

	s.proxy.Heal()
	must(t, waiting.Get(ctx, nil))
}

// behindAWaiter runs two activities in a session. The first needs Redis.
func behindAWaiter(ctx workflow.Context) error {
	ctx = workflow.WithActivityOptions(ctx, attempts(1))
	session, err := workflow.CreateSession(ctx, &workflow.SessionOptions{CreationTimeout: time.Minute, ExecutionTimeout: time.Minute})
	if err != nil {
		return err
	}
	defer workflow.CompleteSession(session)
	waiter := workflow.ExecuteActivity(interceptors.WithPolicy(session, needsRedis), "act")
	workflow.GetSignalChannel(ctx, "waits").Receive(ctx, nil)
	return errors.Join(workflow.ExecuteActivity(session, "heal").Get(ctx, nil), waiter.Get(ctx, nil))
}

func TestWaitInASessionTakesNoSlot(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newCuttable(t, func(o *worker.Options) { o.Pause.HoldFor = time.Hour })
	s.startWorker(t, sdkworker.Options{EnableSessionWorker: true, MaxConcurrentActivityExecutionSize: 1}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(behindAWaiter)
		register(r, "act", succeed)
		register(r, "heal", func() error {
			s.proxy.Heal()
			return nil
		})
	})
	s.cut(ctx, t)
	run := s.start(ctx, t, behindAWaiter)
	s.untilWaiting(ctx, t, 1)
	must(t, s.client.SignalWorkflow(ctx, run.GetID(), "", "waits", nil))
	must(t, run.Get(ctx, nil))
}

// besideASession runs one activity in a session and one outside of it.
func besideASession(ctx workflow.Context) error {
	ctx = workflow.WithActivityOptions(ctx, attempts(1))
	session, err := workflow.CreateSession(ctx, &workflow.SessionOptions{CreationTimeout: time.Minute, ExecutionTimeout: time.Minute})
	if err != nil {
		return err
	}
	defer workflow.CompleteSession(session)
	inside := workflow.ExecuteActivity(session, "act")
	outside := workflow.ExecuteActivity(ctx, "act")
	return errors.Join(inside.Get(ctx, nil), outside.Get(ctx, nil))
}

// The SDK gives activities in sessions slots of their own.
func TestWaitLeavesSessionsTheirSlots(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	seen := newOverlaps(2)
	s.startWorker(t, sdkworker.Options{EnableSessionWorker: true, MaxConcurrentActivityExecutionSize: 1}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(besideASession)
		register(r, "act", func(ctx context.Context) error { return seen.charge(ctx, payment{}) })
	})
	must(t, s.run(ctx, t, besideASession))
}

func TestWaitThatIsShortNeedsNoRequest(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newCuttable(t)
	requests := countRequests[*workflowservice.UpdateActivityOptionsRequest](t, s.setup)
	s.serve(t, sdkworker.Options{}, succeed)

	s.cut(ctx, t)
	run := s.start(ctx, t, callActivities, calls{Options: compozyOptions, Policy: needsRedis})
	s.untilWaiting(ctx, t, 1)

	s.proxy.Heal()
	must(t, run.Get(ctx, nil))
	if got := requests.Load(); got > 0 {
		t.Errorf("got %d requests for more time; want none", got)
	}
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

func TestUndocumented_WaitEndsWithAnAttemptThatDoesNotCount(t *testing.T) {
	t.Parallel()
	for _, bound := range []int32{2, unlimited} {
		t.Run(fmt.Sprint("MaximumAttempts ", bound), func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			s := newCuttable(t, requeueingAfter(brief))
			var code tries
			s.serve(t, sdkworker.Options{}, code.failOnce)

			s.cut(ctx, t)
			run := s.start(ctx, t, callActivities, calls{Options: attempts(bound), Policy: needsRedis})
			s.untilPending(ctx, t, run, "three attempts were requeued", pastAttempt(3))

			s.proxy.Heal()
			must(t, run.Get(ctx, nil))
			code.want(t, fmt.Sprint("1 of ", bound), fmt.Sprint("2 of ", bound))
			progress := slices.DeleteFunc(s.events(ctx, t, run.GetID()), func(ev notifier.Event) bool { return ev.Kind != notifier.KindProgress })
			if len(progress) != 1 || progress[0].Try != 2 {
				t.Errorf("got the progress %+v; want one event with the try 2", progress)
			}
		})
	}
}

// Attempts that an operator adds are not mistaken for requeues.
func TestWaitDoesNotHideAnOperatorsAttempts(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	var code tries
	updated := make(chan struct{})
	s.serve(t, sdkworker.Options{DisableEagerActivities: true}, func(ctx context.Context) error {
		<-updated
		return code.failOnce(ctx)
	})
	run := s.start(ctx, t, callActivities, calls{Options: attempts(1), Policy: needsRedis})
	s.untilPending(ctx, t, run, "the first attempt runs", isStarted)
	s.setMaximumAttempts(ctx, t, run, 2)
	close(updated)
	must(t, run.Get(ctx, nil))
	code.want(t, "1 of 1", "2 of 2")
}

// A client without the plugin can share the connection of one that has it.
func TestWaitLeavesOtherWorkersTheirDeadline(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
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
		must(t, plain.run(ctx, t, callActivities, calls{Options: options}))
	}
}

// An activity that completes by its token has its start-to-close time from the start of its code.
func TestAsyncActivityGetsItsWaitAddedToStartToClose(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newCuttable(t)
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
	s.untilPending(ctx, t, run, "the wait is added", startToCloseAbove(attempts(1).StartToCloseTimeout+time.Second))
	must(t, s.client.CompleteActivity(ctx, <-token, nil, nil))
	must(t, run.Get(ctx, nil))
}

// Promise: stores-wait
func TestUndocumented_WaitInTheCodeGetsMoreTime(t *testing.T) {
	t.Parallel()
	saveDuringAnOutage(t, (*faultproxy.Proxy).ResetCommands)
}

func saveDuringAnOutage(t *testing.T, begin func(*faultproxy.Proxy)) {
	ctx := testContext(t)
	s := newCuttable(t, func(o *worker.Options) { o.Redis.ReadTimeout = tight + time.Second })
	s.serve(t, sdkworker.Options{}, func(ctx context.Context) error {
		begin(s.proxy)
		time.AfterFunc(beyondTight, s.proxy.Heal)
		_, err := activities.SaveConfigs(ctx, redisstate.Entry{ID: newID(), Value: 1})
		return err
	})
	options := tightAttempt()
	options.HeartbeatTimeout = tight
	must(t, s.run(ctx, t, callActivities, calls{Options: options}))
}
