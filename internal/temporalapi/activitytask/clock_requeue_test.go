package activitytask

import (
	"context"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	activitypb "go.temporal.io/api/activity/v1"
	failurepb "go.temporal.io/api/failure/v1"
	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/temporal"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"
)

// unreliableServer executes the first update of the maximum of attempts and loses its response. It rejects the others.
type unreliableServer struct {
	*fakeServer
	hasExecuted bool
}

func (s *unreliableServer) UpdateActivityOptions(
	ctx context.Context, r *workflowservice.UpdateActivityOptionsRequest, _ ...grpc.CallOption,
) (*workflowservice.UpdateActivityOptionsResponse, error) {
	if s.hasExecuted {
		return nil, serviceerror.NewPermissionDenied("the authorizer is down", "")
	}
	response, err := s.fakeServer.UpdateActivityOptions(ctx, r)
	if slices.Contains(r.GetUpdateMask().GetPaths(), "retry_policy.maximum_attempts") {
		s.hasExecuted = true
		return nil, serviceerror.NewUnavailable("connection reset by peer")
	}
	return response, err
}

func TestClock_ends_the_attempt_if_a_rejection_follows_a_lost_response(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, ctx, server := begin(t, options{startToClose: time.Hour, attempts: 1})
		c.server.service = &unreliableServer{fakeServer: server}
		if !c.Requeue(ctx, ForTurn, time.Second) {
			t.Errorf("the attempt may continue, although the server allows %d", server.options.attempts)
		}
	})
}

func TestRetry_returns_a_rejection_that_follows_a_throttled_try(t *testing.T) {
	t.Parallel()
	responses := []error{errThrottled, serviceerror.NewPermissionDenied("no", "")}
	err := retry(t.Context(), func() error {
		next := responses[0]
		responses = responses[1:]
		return next
	})
	if !isRejection(err) {
		t.Errorf("got %v; want the rejection, after which an attempt may keep waiting", err)
	}
}

func TestReport_is_sent_after_a_requeue_that_used_up_its_time(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _, server := begin(t, options{startToClose: time.Hour, attempts: 1})
		c.server.service = &stalledServer{fakeServer: server, stall: time.Second}
		c.heartbeats = newHeartbeats(c.server, nil, c.task.heartbeat, nil)
		c.mu.Lock()
		c.phase, c.payloadUnread = arriving, true
		c.mu.Unlock()

		ofSDK, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		failure := &failurepb.Failure_ApplicationFailureInfo{ApplicationFailureInfo: new(failurepb.ApplicationFailureInfo)}
		request := &workflowservice.RespondActivityTaskFailedRequest{TaskToken: []byte(c.task.token), Failure: &failurepb.Failure{FailureInfo: failure}}
		send := func(ctx context.Context, _ string, _, _ any, _ *grpc.ClientConn, _ ...grpc.CallOption) error {
			return ctx.Err()
		}
		err := newConnection().Intercept(ofSDK, "", request, nil, nil, send)
		if err != nil || ofSDK.Err() == nil || server.options.attempts != 2 {
			t.Errorf("got %v after %v, with %d attempts; want a report after over 10 s, and 2", err, time.Since(server.began), server.options.attempts)
		}
	})
}

func TestWaker_does_not_take_a_closed_client_for_a_closed_workflow(t *testing.T) {
	t.Parallel()
	c := &Clock{server: closedServer(t), reported: make(chan struct{})}
	close(c.reported)
	delay, wake := c.Waker(time.Hour)
	done := make(chan bool)
	wake(time.Now().Add(delay), func(isGone bool) { done <- isGone })
	if <-done {
		t.Error("the workflow counts as gone, so its other waiters would lose their places")
	}
}

func TestRequeue_delay_is_shortened_for_a_schedule_to_start_timeout(t *testing.T) {
	t.Parallel()
	const sec, minute = time.Second, time.Minute
	for name, test := range map[string]struct {
		scheduleToStart, wakeAfter time.Duration
		wantDelay                  time.Duration
		wantRequests               int
	}{
		"no such timeout": {wakeAfter: 4 * minute, wantDelay: 5 * minute, wantRequests: 1},
		"a long one":      {scheduleToStart: time.Hour, wakeAfter: 4 * minute, wantDelay: 5 * minute, wantRequests: 1},
		"a minute":        {scheduleToStart: minute, wakeAfter: 20 * sec, wantDelay: 30 * sec, wantRequests: 1},
		"a short one":     {scheduleToStart: 2 * sec, wakeAfter: 3 * sec, wantDelay: 10 * sec},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c, _, server := begin(t, options{startToClose: time.Hour})
				c.server.options.Store(&activitypb.ActivityOptions{ScheduleToStartTimeout: durationpb.New(test.scheduleToStart)})
				close(c.reported)
				delay, wake := c.Waker(5 * minute)
				due := time.Now().Add(delay)
				<-time.After(test.wakeAfter)
				done := make(chan bool)
				isWoken := wake(due, func(isGone bool) { done <- isGone }).Before(due)
				<-done
				if delay != test.wantDelay || server.requests != test.wantRequests || isWoken != (test.wantRequests > 0) {
					t.Errorf("got a delay of %v and %d requests; want %v and %d", delay, server.requests, test.wantDelay, test.wantRequests)
				}
			})
		})
	}
}

// After three requeues, the code is in its first attempt, and has its attempts and its backoff.
func TestRequeues_keep_options_that_stand_for_no_limit(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		attempts                  int32
		startToClose, maxInterval time.Duration
	}{
		{attempts: 0, startToClose: time.Hour, maxInterval: time.Hour},
		{attempts: 1e9, startToClose: time.Hour, maxInterval: time.Hour},
		{attempts: 1 << 30, startToClose: time.Hour, maxInterval: time.Hour},
		{attempts: 2e9, startToClose: time.Hour, maxInterval: time.Hour},
		{attempts: math.MaxInt32 - 1, startToClose: time.Hour, maxInterval: time.Hour},
		{attempts: math.MaxInt32, startToClose: time.Hour, maxInterval: time.Hour},
		{attempts: 3, startToClose: century, maxInterval: time.Hour},
		{attempts: 3, startToClose: time.Hour, maxInterval: math.MaxInt64},
	} {
		synctest.Test(t, func(t *testing.T) {
			scheduled := options{startToClose: test.startToClose, attempts: test.attempts}
			f := &fakeServer{t: t, began: time.Now(), options: scheduled, initialInterval: time.Second, maxInterval: min(test.maxInterval, century)}
			call := Call{Known: true, Attempts: test.attempts, MaxInterval: test.maxInterval}
			for requeues := range int32(3) {
				c, ctx := Begin(t.Context(), activity.Info{TaskToken: f.dispatch(requeues+1, &call)}, call)
				if requeues == 0 && f.requests > 0 {
					t.Errorf("%+v: the first attempt starts with %d requests; want none", test, f.requests)
				}
				if !c.Requeue(ctx, ForTurn, time.Second) || f.options.attempts < requeues+4 {
					t.Errorf("%+v: after %d requeues, the server allows %d attempts", test, requeues+1, f.options.attempts)
				}
			}
			c := clockOf(f.dispatch(4, &call))
			c.restoreIfRequeued(t.Context())
			info := activity.Info{Attempt: 4, RetryPolicy: &temporal.RetryPolicy{MaximumAttempts: f.options.attempts}}
			if Restore(&info, c); info.Attempt != 1 || info.RetryPolicy.MaximumAttempts != test.attempts {
				t.Errorf("%+v: the code sees attempt %d of %d", test, info.Attempt, info.RetryPolicy.MaximumAttempts)
			}
			if got := backoffAfter(c.server.policy(), 4).Round(time.Second); got != time.Second {
				t.Errorf("%+v: a timeout is retried after %v; want 1s", test, got)
			}
		})
	}
}
