package activitytask

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	activitypb "go.temporal.io/api/activity/v1"
	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/temporal"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/compozy/temporal-redis/internal/testinfra/seed"
)

// For any valid options, and any sequence of waits, requeues and failures, the code sees the attempts, timeouts and
// backoffs that it would see without the waits. The known exceptions are not drawn:
//
//   - The count of units wraps after 27.8 hours of waiting in one attempt (TestEncoding_has_known_limits).
//   - A maximum of attempts next to 2^30 miscounts (the same test).
//   - A start-to-close timeout that a wait lengthens beyond 100 years stays at 100 years.
//   - Waits of less than one unit in total get no extra time.
//   - A wait for a lock counts against schedule-to-close, and the server retries no failure after the original
//     schedule-to-close timeout. So a sequence ends before that timeout.
//
// Some values are rounded up: the server's timeouts to units, and the backoff after a timeout to milliseconds. A requeue
// in an outage also adds a margin to schedule-to-close.
func TestCode_sees_the_same_with_any_waits_and_requeues(t *testing.T) {
	t.Parallel()
	for round := range uint64(500) {
		synctest.Test(t, func(t *testing.T) {
			a := drawActivity(t, rand.New(rand.NewPCG(seed.Get(), round)))
			t.Cleanup(func() {
				if t.Failed() {
					t.Logf("SEED=%d, round %d: %v\n%s", seed.Get(), round, a.configured, strings.Join(a.steps, "\n"))
				}
			})
			a.play()
		})
	}
}

func TestEncoding_has_known_limits(t *testing.T) {
	t.Parallel()
	const wrap = 1_000_000 * unit
	for waited, want := range map[time.Duration]time.Duration{wrap - unit: time.Minute, wrap: time.Minute + wrap} {
		if got := withoutUnits(options{startToClose: time.Minute}.lengthen(waited, 0).startToClose); got != want {
			t.Errorf("after a wait of %v, the next attempt has %v; want %v", waited, got, want)
		}
	}
	for configured, want := range map[int32]int32{unbounded - 2: 1, unbounded - 1: 0, unbounded: 1} {
		if _, got := countRequeues(allowedAfterRequeue(configured, 1, 0), configured, 2); got != want {
			t.Errorf("with %d attempts, one requeue counts as %d; want %d", configured, got, want)
		}
	}
}

// randomActivity takes an activity through random attempts, each with its own Clock.
type randomActivity struct {
	t          *testing.T
	random     *rand.Rand
	call       Call
	configured *activitypb.ActivityOptions // as the server has stored them at first
	server     *modelServer

	scheduled, started time.Time
	attempt, runs      int32         // as the server counts them, and as the code should
	outages            time.Duration // the time by which schedule-to-close has to be longer
	slack              time.Duration // the time that requeues and rounding may add to that
	steps              []string
}

func oneOf[T any](random *rand.Rand, values ...T) T { return values[random.IntN(len(values))] }

// drawDuration returns at least the given duration: a round value, one with nanoseconds, or one that means "no limit".
func drawDuration(random *rand.Rand, least time.Duration) time.Duration {
	more := time.Duration(random.Int64N(int64(time.Minute)))
	return max(least, oneOf(random, least, least+1, least+more, least+more.Truncate(time.Second), century/10+more, century, math.MaxInt64))
}

func drawActivity(t *testing.T, random *rand.Rand) *randomActivity {
	initial := oneOf(random, 1, time.Millisecond, time.Second/3, time.Second, time.Hour, century)
	call := Call{
		Known: true, MaxInterval: drawDuration(random, initial),
		Attempts: oneOf(random, 0, 1, 2, 5, 1e9, 1<<30, 2e9, math.MaxInt32-1, math.MaxInt32, random.Int32()),
	}
	configured := &activitypb.ActivityOptions{
		StartToCloseTimeout:    durationpb.New(drawDuration(random, time.Second)),
		ScheduleToCloseTimeout: durationpb.New(oneOf(random, 0, drawDuration(random, time.Hour))),
		RetryPolicy: &commonpb.RetryPolicy{
			MaximumAttempts: call.Attempts, BackoffCoefficient: oneOf(random, 1, 1.1, 2, 10, math.MaxFloat64),
			InitialInterval: durationpb.New(initial), MaximumInterval: durationpb.New(call.MaxInterval),
		},
	}
	applyCaps(configured)
	return &randomActivity{
		t: t, random: random, call: call, configured: configured,
		server: &modelServer{options: proto.CloneOf(configured)}, scheduled: time.Now(),
	}
}

// play takes less than an hour, which is the shortest schedule-to-close timeout.
func (a *randomActivity) play() {
	for a.attempt = 1; a.attempt <= 12; a.attempt++ {
		c, ctx, info := a.dispatch()
		why := a.wait(c)
		if a.random.IntN(5) < 3 {
			a.requeue(ctx, c, why)
		} else {
			a.runs++
			a.checkInfo(c, info)
			a.fail(ctx, c)
		}
		c.forget()

		allowed := a.server.present().GetRetryPolicy().GetMaximumAttempts()
		isRetried := allowed == 0 || a.attempt < allowed
		if want := a.call.Attempts == 0 || a.runs < a.call.Attempts; isRetried != want {
			a.t.Fatalf("after %d runs in %d attempts, the server allows %d", a.runs, a.attempt, allowed)
		}
		if !isRetried {
			return
		}
	}
}

// dispatch starts an attempt. Its task has the original timeouts and the current retry policy.
func (a *randomActivity) dispatch() (*Clock, context.Context, activity.Info) {
	a.started = time.Now()
	a.slack += unit
	policy, token := a.server.present().GetRetryPolicy(), fmt.Sprintf("%p/%d", a, a.attempt)
	c := newClock(task{
		hasConnection: true, token: token, attempt: a.attempt, started: a.started, scheduled: a.scheduled,
		options: optionsOf(a.configured).withAttempts(policy.GetMaximumAttempts()), policy: policy,
	}, &server{service: a.server})
	c.heartbeats = newHeartbeats(c.server, []byte(token), c.task.heartbeat, nil)
	clocks.Store(token, c)
	a.t.Cleanup(func() { c.forget() })
	info := activity.Info{
		TaskToken: []byte(token), Attempt: a.attempt, Deadline: a.started.Add(2 * century),
		RetryPolicy: &temporal.RetryPolicy{MaximumAttempts: policy.GetMaximumAttempts(), MaximumInterval: policy.GetMaximumInterval().AsDuration()},
	}
	_, ctx := Begin(a.t.Context(), info, a.call)
	return c, ctx, info
}

// wait makes up to two waits, and returns the reason for the last.
func (a *randomActivity) wait(c *Clock) (why Wait) {
	for range a.random.IntN(3) {
		why = oneOf(a.random, ForRedis, ForTurn)
		length := unit + time.Duration(a.random.Int64N(int64(oneOf(a.random, time.Second, time.Minute))))
		a.note("waits for %v (reason %d)", length, why)
		resume := c.Pause(why)
		<-time.After(length)
		resume()
		if why == ForRedis {
			a.outages += length
		}
		if !time.Now().Before(a.serversDeadline()) {
			a.t.Fatal("the server has timed the attempt out during its wait")
		}
	}
	return why
}

func (a *randomActivity) requeue(ctx context.Context, c *Clock, why Wait) {
	const delay = time.Second
	a.note("is requeued (reason %d)", why)
	if !c.Requeue(ctx, why, delay) {
		a.t.Fatal("the requeue has failed")
	}
	c.End(errors.New("requeued"))
	<-time.After(delay)
	if why == ForRedis {
		a.outages += delay
	}
	a.slack += delay + time.Second
}

// checkInfo checks what the code sees when it starts.
func (a *randomActivity) checkInfo(c *Clock, info activity.Info) {
	Restore(&info, c)
	want := optionsOf(a.configured)
	got := options{startToClose: info.StartToCloseTimeout, scheduleToClose: info.ScheduleToCloseTimeout, attempts: info.RetryPolicy.MaximumAttempts}
	if got != want || info.Attempt != a.runs {
		a.t.Fatalf("the code sees attempt %d with %+v; want %d with %+v", info.Attempt, got, a.runs, want)
	}
	a.wantBetween("the maximum interval", info.RetryPolicy.MaximumInterval, min(a.call.MaxInterval, century), 0)

	least, most := want.startToClose, want.startToClose
	if want.scheduleToClose > 0 {
		left := want.scheduleToClose - time.Since(a.scheduled)
		least = min(least, left+min(a.outages, century-want.scheduleToClose))
		most = min(most, left+a.outages+a.slack)
	}
	a.wantBetween("the code's time", time.Until(info.Deadline), least, most-least)
}

// fail ends the code with an error or a timeout, and checks the backoff.
func (a *randomActivity) fail(ctx context.Context, c *Clock) {
	failure := temporal.GetDefaultFailureConverter().ErrorToFailure(errors.New("failed"))
	if timeout, began := optionsOf(a.configured).startToClose, time.Now(); timeout < 2*time.Minute && a.random.IntN(2) == 0 {
		a.note("times out")
		<-ctx.Done()
		c.End(ctx.Err())
		a.wantBetween("the code's timeout", time.Since(began), timeout, 0)
		a.wantBetween("the server's timeout", a.serversDeadline().Sub(began), timeout, 2*unit)
	} else {
		a.note("fails")
		c.End(errors.New("failed"))
		correctBackoff(a.t.Context(), &workflowservice.RespondActivityTaskFailedRequest{TaskToken: []byte(c.task.token), Failure: failure})
	}
	want := serversBackoff(a.configured.GetRetryPolicy(), a.runs)
	ofPolicy := serversBackoff(a.server.present().GetRetryPolicy(), a.attempt)
	a.wantBetween("the backoff after a timeout", ofPolicy, want, time.Millisecond)
	if delay := failure.GetApplicationFailureInfo().GetNextRetryDelay(); delay != nil {
		a.wantBetween("the backoff after a failure", delay.AsDuration(), want, 0)
	}
}

func (a *randomActivity) serversDeadline() time.Time {
	present := optionsOf(a.server.present())
	return earlier(a.started.Add(present.startToClose), a.scheduled.Add(cmp.Or(present.scheduleToClose, 2*century)))
}

func (a *randomActivity) wantBetween(what string, got, least, tolerance time.Duration) {
	a.t.Helper()
	if got < least || got > least+tolerance {
		a.t.Fatalf("%s is %v; want %v, or up to %v more", what, got, least, tolerance)
	}
}

func (a *randomActivity) note(format string, args ...any) {
	a.steps = append(a.steps, fmt.Sprint("attempt ", a.attempt, " ", fmt.Sprintf(format, args...)))
}

// modelServer keeps the options of one activity as Temporal does.
type modelServer struct {
	workflowservice.WorkflowServiceClient
	mu      sync.Mutex
	options *activitypb.ActivityOptions
}

func (s *modelServer) UpdateActivityOptions(
	_ context.Context, r *workflowservice.UpdateActivityOptionsRequest, _ ...grpc.CallOption,
) (*workflowservice.UpdateActivityOptionsResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	next, update := proto.CloneOf(s.options), r.GetActivityOptions()
	policy := next.GetRetryPolicy()
	for _, field := range r.GetUpdateMask().GetPaths() {
		switch field {
		case "start_to_close_timeout":
			next.StartToCloseTimeout = update.GetStartToCloseTimeout()
		case "schedule_to_close_timeout":
			next.ScheduleToCloseTimeout = update.GetScheduleToCloseTimeout()
		case "retry_policy.maximum_attempts":
			policy.MaximumAttempts = update.GetRetryPolicy().GetMaximumAttempts()
		case "retry_policy.maximum_interval":
			policy.MaximumInterval = update.GetRetryPolicy().GetMaximumInterval()
		}
	}
	if policy.GetMaximumAttempts() < 0 || policy.GetMaximumInterval().AsDuration() < policy.GetInitialInterval().AsDuration() {
		return nil, serviceerror.NewInvalidArgument("invalid retry policy")
	}
	applyCaps(next)
	s.options = next
	return &workflowservice.UpdateActivityOptionsResponse{ActivityOptions: next}, nil
}

func (*modelServer) RecordActivityTaskHeartbeat(
	context.Context, *workflowservice.RecordActivityTaskHeartbeatRequest, ...grpc.CallOption,
) (*workflowservice.RecordActivityTaskHeartbeatResponse, error) {
	return new(workflowservice.RecordActivityTaskHeartbeatResponse), nil
}

func (s *modelServer) present() *activitypb.ActivityOptions {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.options
}

// applyCaps caps all durations at 100 years, and start-to-close at schedule-to-close.
func applyCaps(o *activitypb.ActivityOptions) {
	scheduleToClose := min(o.GetScheduleToCloseTimeout().AsDuration(), century)
	o.ScheduleToCloseTimeout = durationpb.New(scheduleToClose)
	o.StartToCloseTimeout = durationpb.New(min(o.GetStartToCloseTimeout().AsDuration(), cmp.Or(scheduleToClose, century)))
	o.RetryPolicy.MaximumInterval = durationpb.New(min(o.GetRetryPolicy().GetMaximumInterval().AsDuration(), century))
}

func serversBackoff(policy *commonpb.RetryPolicy, attempt int32) time.Duration {
	growth := math.Pow(policy.GetBackoffCoefficient(), float64(attempt-1))
	return time.Duration(min(growth*float64(policy.GetInitialInterval().AsDuration()), float64(policy.GetMaximumInterval().AsDuration())))
}
