//go:build integration

package e2e

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/interceptor"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/seed"
	"github.com/compozy/temporal-redis/worker"
)

// runEnd is how one run of an activity's code ends.
type runEnd string

const (
	byFailure          runEnd = "failure"
	byLongDelay        runEnd = "failure with a long delay"
	byTimeout          runEnd = "timeout"
	byHeartbeatTimeout runEnd = "heartbeat timeout"
	// These attempts end in the program's interceptor, and never reach the plugin's.
	byEarlyFailure runEnd = "failure in an interceptor"
	byEarlyTimeout runEnd = "timeout in an interceptor"
)

// retried is an activity whose code succeeds after some runs that do not.
type retried struct {
	calls
	Hold string // "": none
	Ends []runEnd
}

// randomRetried returns an activity whose first backoff is at most 2 s. It would be at least 8 s if three requeues counted.
func randomRetried(r *rand.Rand, ends []runEnd) retried {
	oneOf := func(of ...time.Duration) time.Duration { return of[r.IntN(len(of))] }
	o := workflow.ActivityOptions{
		StartToCloseTimeout: tight, ScheduleToCloseTimeout: oneOf(0, time.Hour), DisableEagerExecution: true, // an eager task has no policy
		RetryPolicy: &temporal.RetryPolicy{
			InitialInterval: oneOf(0, 4*time.Second/3), MaximumInterval: oneOf(0, 100*time.Second/3),
			BackoffCoefficient: 2 + r.Float64()/2, MaximumAttempts: []int32{unlimited, 3, 5}[r.IntN(3)],
		},
	}
	if slices.Contains(ends, byHeartbeatTimeout) {
		o.StartToCloseTimeout, o.ScheduleToCloseTimeout, o.HeartbeatTimeout = time.Minute, time.Hour, tight
		o.RetryPolicy.InitialInterval = 2 * time.Second // the code returns during the backoff
	}
	return retried{Options: o, Ends: ends}
}

// runRetried is a workflow that returns how its activity has ended.
func runRetried(ctx workflow.Context, a retried) (string, error) {
	ctx = workflow.WithActivityOptions(ctx, a.Options)
	call := func(ctx workflow.Context) error {
		ctx = interceptors.WithPolicy(ctx, a.Policy)
		if a.Lock != "" {
			ctx = interceptors.WithLock(ctx, a.Lock)
		}
		return workflow.ExecuteActivity(ctx, "act", a.Ends).Get(ctx, nil)
	}
	if a.Hold != "" {
		return describeError(interceptors.RunLocked(ctx, a.Hold, call)), nil
	}
	return describeError(call(ctx)), nil
}

// codeRun is one run of an activity's code.
type codeRun struct {
	saw     string
	at      time.Time
	elapsed time.Duration // by the stopwatch, which leaves out stalls of the machine
}

// codeRuns has the code of retried activities, and notes their runs.
type codeRuns struct {
	stopwatch *testinfra.Stopwatch

	mu         sync.Mutex
	byWorkflow map[string][]codeRun
}

func (c *codeRuns) of(run client.WorkflowRun) []codeRun { return c.ofID(run.GetID()) }

func (c *codeRuns) ofID(workflowID string) []codeRun {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byWorkflow[workflowID]
}

func (c *codeRuns) act(ctx context.Context, ends []runEnd) error {
	info := activity.GetInfo(ctx)
	id := info.WorkflowExecution.ID
	saw := fmt.Sprint(info.Attempt, info.StartToCloseTimeout, info.ScheduleToCloseTimeout, info.RetryPolicy)
	c.mu.Lock()
	earlier := len(c.byWorkflow[id])
	c.byWorkflow[id] = append(c.byWorkflow[id], codeRun{saw: saw, at: time.Now(), elapsed: c.stopwatch.Elapsed()})
	c.mu.Unlock()
	if earlier >= len(ends) {
		return nil
	}
	switch ends[earlier] {
	case byFailure, byEarlyFailure:
	case byLongDelay:
		return temporal.NewApplicationErrorWithOptions("come back", "busy", temporal.ApplicationErrorOptions{NextRetryDelay: 8 * time.Second})
	case byTimeout, byEarlyTimeout:
		<-ctx.Done()
	case byHeartbeatTimeout:
		activity.RecordHeartbeat(ctx)
		<-time.After(tight + 1500*time.Millisecond)
	}
	return errors.New("not ready")
}

// breaker is a program's interceptor, which runs the attempts that end early.
type breaker struct {
	interceptor.WorkerInterceptorBase
	code *codeRuns
}

func (b *breaker) InterceptActivity(_ context.Context, next interceptor.ActivityInboundInterceptor) interceptor.ActivityInboundInterceptor {
	return &breakerInbound{interceptor.ActivityInboundInterceptorBase{Next: next}, b.code}
}

type breakerInbound struct {
	interceptor.ActivityInboundInterceptorBase
	code *codeRuns
}

func (b *breakerInbound) ExecuteActivity(ctx context.Context, in *interceptor.ExecuteActivityInput) (any, error) {
	if info := activity.GetInfo(ctx); info.ActivityType.Name == "act" {
		ends, runs := in.Args[0].([]runEnd), len(b.code.ofID(info.WorkflowExecution.ID))
		if runs < len(ends) && (ends[runs] == byEarlyFailure || ends[runs] == byEarlyTimeout) {
			return nil, b.code.act(ctx, ends)
		}
	}
	return b.Next.ExecuteActivity(ctx, in)
}

// retryParity compares activities that wait with the same ones on a worker without the plugin.
type retryParity struct {
	activities [][]runEnd
	needs      func(*retried)        // what they wait for. With a lock, the test holds it; otherwise Redis is unavailable.
	queueLimit int                   // 0: none
	runsBefore int                   // of the code, before the wait
	timeout    time.Duration         // start-to-close; 0: a tight one
	requeues   int32                 // at least, during the wait
	policy     *temporal.RetryPolicy // nil: random ones
	// noise bounds the differences between backoffs. The server's timers are late by up to a second.
	noise time.Duration
}

// retriedPair is an activity without the plugin and with it.
type retriedPair struct {
	retried
	want, got client.WorkflowRun
}

func (p retryParity) test(t *testing.T) {
	t.Parallel()
	ctx, queue := testContext(t), newID()
	ours := newCuttable(t, func(o *worker.Options) {
		if p.requeues > 0 {
			o.Pause.HoldFor, o.LockWait, o.RetryDelay = time.Second, time.Second, brief
		}
		if p.queueLimit > 0 {
			o.QueueLimits = map[string]worker.Limit{queue: {Concurrency: p.queueLimit}}
		}
	})
	stalls := newStallDetector()
	plain := dialSetup(t, client.Options{Plugins: []client.Plugin{stalls.plugin()}})
	var hasPolled atomic.Bool
	notePolls := requestHook(func(_ context.Context, request any) error {
		hasPolled.CompareAndSwap(false, is[*workflowservice.PollActivityTaskQueueRequest](request))
		return nil
	})
	plugins := []client.Plugin{ours.plugin, &dialing{option: notePolls.dialOption()}, stalls.plugin()}
	ours.client = dialSetup(t, client.Options{Plugins: plugins}).client
	ours.queue = queue
	code := &codeRuns{stopwatch: testinfra.StartStopwatch(t), byWorkflow: make(map[string][]codeRun)}
	for _, s := range []*setup{plain, ours.setup} {
		s.startWorker(t, sdkworker.Options{Interceptors: []interceptor.WorkerInterceptor{&breaker{code: code}}}, func(r sdkworker.Registry) {
			r.RegisterWorkflow(runRetried)
			register(r, "act", code.act)
		})
	}
	testinfra.EventuallyContext(ctx, t, "the worker polls", hasPolled.Load)

	r := rand.New(rand.NewPCG(seed.Get(), 0))
	var pairs []*retriedPair
	for _, ends := range p.activities {
		pair := &retriedPair{retried: randomRetried(r, ends)}
		pair.Options.RetryPolicy = cmp.Or(p.policy, pair.Options.RetryPolicy)
		pair.Options.StartToCloseTimeout = cmp.Or(p.timeout, pair.Options.StartToCloseTimeout)
		pair.want = plain.start(ctx, t, runRetried, pair.retried)
		p.needs(&pair.retried)
		pairs = append(pairs, pair)
	}
	p.startAndWait(ctx, t, ours, code, pairs)

	compared := 0
	for _, pair := range pairs {
		var want, got string
		must(t, errors.Join(pair.want.Get(ctx, &want), pair.got.Get(ctx, &got)))
		if stalls.hasStalled(pair.want.GetID(), plain.history(ctx, t, pair.want)) || stalls.hasStalled(pair.got.GetID(), ours.history(ctx, t, pair.got)) {
			continue
		}
		compared++
		if difference := p.difference(code.of(pair.got), code.of(pair.want)); difference != "" || got != want {
			t.Errorf("%v with %+v: %s; got the error %q, want %q", pair.Ends, pair.Options.RetryPolicy, difference, got, want)
		}
	}
	wantEnoughCompared(t, compared, len(pairs))
}

// startAndWait starts the activities with the plugin, and returns when their wait is over.
func (p retryParity) startAndWait(ctx context.Context, t *testing.T, ours *cuttable, code *codeRuns, pairs []*retriedPair) {
	t.Helper()
	defer ours.proxy.Heal()
	if p.runsBefore == 0 && pairs[0].Lock == "" {
		ours.cut(ctx, t)
	}
	for _, pair := range pairs {
		if pair.Lock != "" {
			lease := ours.hold(ctx, t, pair.Lock)
			defer func() { must(t, lease.Release(ctx)) }()
		}
		pair.got = ours.start(ctx, t, runRetried, pair.retried)
	}
	if p.runsBefore > 0 {
		for _, pair := range pairs {
			testinfra.EventuallyContext(ctx, t, "the code has run", func() bool { return len(code.of(pair.got)) >= p.runsBefore })
		}
		ours.cut(ctx, t)
	}
	isLongEnough := pastAttempt(int32(p.runsBefore) + p.requeues)
	if p.requeues == 0 {
		isLongEnough = hasWaited(time.Second)
	}
	for _, pair := range pairs {
		ours.untilPending(ctx, t, pair.got, "the activity has waited", isLongEnough)
	}
}

// difference describes the first difference between the runs of two activities, or returns "".
func (p retryParity) difference(got, want []codeRun) string {
	if len(got) != len(want) {
		return fmt.Sprintf("got %d runs, want %d", len(got), len(want))
	}
	for i := range want {
		if got[i].saw != want[i].saw {
			return fmt.Sprintf("run %d saw %s, want %s", i+1, got[i].saw, want[i].saw)
		}
		if i <= p.runsBefore {
			continue
		}
		gotGap, wantGap := got[i].at.Sub(got[i-1].at), want[i].at.Sub(want[i-1].at)
		isLate := got[i].elapsed-got[i-1].elapsed > wantGap+p.noise
		isEarly := want[i].elapsed-want[i-1].elapsed > gotGap+p.noise
		if isLate || isEarly {
			return fmt.Sprintf("run %d started %v after the previous one, want %v", i+1, gotGap, wantGap)
		}
	}
	return ""
}

func needsNothing(*retried)     {}
func needsOnlyRedis(a *retried) { a.Policy = needsRedis }

// These rows allow for a busy machine. The nightly ones are exact.
//
// Promise: same-retries
func TestUndocumented_RetriesAfterAWaitAreAsWithoutThePlugin(t *testing.T) {
	t.Parallel()
	const noise = 15 * time.Second
	// Only the polls that are open take tasks during the outage, so one requeue has to make a difference.
	t.Run("an outage behind a queue limit", retryParity{
		activities: [][]runEnd{{byTimeout}},
		policy:     &temporal.RetryPolicy{BackoffCoefficient: 60, MaximumInterval: time.Minute},
		needs:      needsNothing, queueLimit: 20, requeues: 1, noise: noise,
	}.test)
	// No attempt of this row may time out. With a tight timeout, a slow server would reject the result, and run the code again.
	t.Run("failures in an interceptor after an outage", retryParity{
		activities: [][]runEnd{{byFailure, byEarlyFailure}, {byFailure, byEarlyFailure}},
		needs:      needsOnlyRedis, requeues: 1, timeout: 30 * time.Second, noise: noise,
	}.test)
	t.Run("a heartbeat timeout after a short outage", retryParity{
		activities: [][]runEnd{{byHeartbeatTimeout}, {byHeartbeatTimeout}},
		needs:      needsOnlyRedis, noise: noise,
	}.test)
}
