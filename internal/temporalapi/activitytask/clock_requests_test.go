package activitytask

import (
	"context"
	"crypto/rand"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	activitypb "go.temporal.io/api/activity/v1"
	commonpb "go.temporal.io/api/common/v1"
	enumspb "go.temporal.io/api/enums/v1"
	"go.temporal.io/api/serviceerror"
	workflowpb "go.temporal.io/api/workflow/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
)

func TestBegin_of_a_retry_bounds_its_wait_for_a_throttled_server(t *testing.T) {
	t.Parallel()
	const configuredAttempts = 3
	for name, test := range map[string]struct {
		options options
		want    time.Duration
	}{
		"a short timeout": {options{startToClose: 5 * time.Second, attempts: configuredAttempts}, time.Second},
		"a long timeout":  {options{startToClose: time.Hour, attempts: configuredAttempts}, restoreTimeout},
		"after a requeue": {options{startToClose: 10 * time.Second, attempts: configuredAttempts + 1}, restoreTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				f := &fakeServer{t: t, began: time.Now(), rejection: new(serviceerror.ResourceExhausted)}
				second := task{hasConnection: true, token: rand.Text(), attempt: 2, options: test.options, started: f.began, scheduled: f.began}
				c := newClock(second, &server{service: f})
				clocks.Store(second.token, c)
				defer c.forget()

				var cause error
				call := Call{Known: true, Attempts: configuredAttempts, OnUnreadOptions: func(err error) { cause = err }}
				Begin(t.Context(), activity.Info{TaskToken: []byte(second.token)}, call)
				if took := time.Since(f.began); took != test.want || !errors.Is(cause, f.rejection) {
					t.Errorf("Begin took %v and reported %v; want %v and the server's error", took, cause, test.want)
				}
			})
		})
	}
}

func TestBegin_after_a_requeue_leaves_the_code_its_time_while_the_server_throttles(t *testing.T) {
	t.Parallel()
	const timeout = 5 * time.Second
	for name, test := range map[string]struct {
		rejectsAllFor, heartbeat, startsBy, wantLeft time.Duration
		rejectsChanges, isRaisedByOperator           bool
	}{
		"changes":             {rejectsChanges: true, startsBy: timeout / 2, wantLeft: timeout},
		"the first requests":  {rejectsAllFor: time.Second, startsBy: timeout / 2, wantLeft: timeout},
		"all requests":        {rejectsAllFor: time.Hour, startsBy: timeout / 2, wantLeft: timeout / 2},
		"a heartbeat timeout": {rejectsChanges: true, heartbeat: 2 * time.Second, startsBy: time.Second},
		"without a requeue":   {rejectsAllFor: time.Second, isRaisedByOperator: true, startsBy: timeout / 2, wantLeft: timeout / 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			scheduled := options{startToClose: timeout, attempts: 2}
			f := &fakeServer{t: t, began: time.Now(), options: scheduled.lengthen(time.Minute, 0)}
			if test.isRaisedByOperator {
				f.options = scheduled
			}
			reject := func(err error) { f.mu.Lock(); defer f.mu.Unlock(); f.rejection = err }
			if test.rejectsAllFor > 0 {
				reject(errThrottled)
				defer time.AfterFunc(test.rejectsAllFor, func() { reject(nil) }).Stop()
			}
			second := task{hasConnection: true, token: rand.Text(), attempt: 2, options: scheduled, started: f.began, scheduled: f.began}
			second.heartbeat = test.heartbeat
			c := newClock(second, &server{service: f})
			if test.rejectsChanges {
				c.server.service = throttledServer{f}
			}
			clocks.Store(second.token, c)
			defer c.forget()
			defer c.stopAsking()

			_, ctx := Begin(t.Context(), activity.Info{TaskToken: []byte(second.token)}, Call{Known: true, Attempts: 1})
			began := time.Now()
			if test.wantLeft > 0 {
				reject(errThrottled)
				<-ctx.Done()
			}
			if took, left := began.Sub(f.began), time.Since(began); took > test.startsBy || left < test.wantLeft || left > timeout {
				t.Errorf("%s: the code starts after %v and has %v; want %+v", name, took, left, test)
			}
			if c.Waited() > 0 || (test.isRaisedByOperator && c.Deadline().Sub(f.began) != timeout) {
				t.Errorf("%s: got a wait of %v and the deadline %v", name, c.Waited(), c.Deadline().Sub(f.began))
			}
		})
	}
}

// slowServer takes a while for each update.
type slowServer struct {
	*fakeServer
	delay time.Duration
}

func (s slowServer) UpdateActivityOptions(
	ctx context.Context, r *workflowservice.UpdateActivityOptionsRequest, _ ...grpc.CallOption,
) (*workflowservice.UpdateActivityOptionsResponse, error) {
	if !backoff.Sleep(ctx, s.delay) {
		return nil, ctx.Err()
	}
	return s.fakeServer.UpdateActivityOptions(ctx, r)
}

func TestClock_extends_a_short_timeout_in_an_outage_although_the_server_is_slow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const timeout, outage = 5 * time.Second, time.Minute
		c, ctx, server := begin(t, options{startToClose: timeout})
		c.server.service = slowServer{server, timeout / 3}
		defer c.stopAsking()
		defer time.AfterFunc(outage, c.Pause(ForRedis)).Stop()
		<-ctx.Done()
		if took := time.Since(server.began); took != outage+timeout {
			t.Errorf("the context ended after %v; want %v", took, outage+timeout)
		}
	})
}

func TestBegin_after_a_requeue_gets_back_the_time_of_a_slow_read_if_that_matters(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		timeout, delay, left, wantTime time.Duration // left is the extra time that the requeue has left on the server
		wantRequests                   int
	}{
		{timeout: 5 * time.Second, delay: time.Second, left: time.Minute, wantTime: 4 * time.Second, wantRequests: 2},
		{timeout: time.Hour, delay: time.Second, left: unit, wantTime: time.Hour - time.Second, wantRequests: 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			scheduled := options{startToClose: test.timeout, attempts: 2}
			f := &fakeServer{t: t, began: time.Now(), options: scheduled.lengthen(test.left, 0)}
			second := task{hasConnection: true, token: rand.Text(), attempt: 2, options: scheduled, started: f.began, scheduled: f.began}
			c := newClock(second, &server{service: slowServer{f, test.delay}})
			clocks.Store(second.token, c)
			defer c.forget()

			_, ctx := Begin(t.Context(), activity.Info{TaskToken: []byte(second.token)}, Call{Known: true, Attempts: 1})
			began, requests := time.Now(), f.requests
			<-ctx.Done()
			if had := time.Since(began); had != test.wantTime || requests != test.wantRequests {
				t.Errorf("%+v: the code had %v, and began after %d requests", test, had, requests)
			}
		})
	}
}

func TestResult_waits_only_for_an_update_that_may_gain_time_for_it(t *testing.T) {
	t.Parallel()
	const ms, delay = time.Millisecond, 1200 * time.Millisecond
	// The clock reads from 2.5 s on, and updates from 3.7 s to 4.9 s. It reads again from 23.7 s on, or when the wait is over.
	for name, test := range map[string]struct {
		wait, work, wantSentAt time.Duration
		isThrottled            bool
	}{
		"a read":                  {wait: 3000 * ms, wantSentAt: 3000 * ms},
		"an update":               {wait: 4000 * ms, wantSentAt: 4900 * ms},
		"a throttled update":      {wait: 4000 * ms, wantSentAt: 4000 * ms, isThrottled: true},
		"a later read":            {wait: 24000 * ms, wantSentAt: 24000 * ms},
		"an update that shortens": {wait: 20000 * ms, work: 2000 * ms, wantSentAt: 22000 * ms},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, _, server := begin(t, options{startToClose: 5 * time.Second})
			c.server.service = slowServer{server, delay}
			resume := c.Pause(ForTurn)
			synctest.Sleep(test.wait)
			resume()
			synctest.Sleep(test.work)
			c.End(nil)
			if test.isThrottled {
				throttle(c, new(workflowservice.UpdateActivityOptionsRequest))
			}
			c.makeWayForResult()
			synctest.Wait()
			for !c.updating.TryLock() { // the clock of synctest stands still while a goroutine waits for a mutex
				synctest.Sleep(100 * ms)
			}
			c.updating.Unlock()
			if sentAt := time.Since(server.began); sentAt != test.wantSentAt {
				t.Errorf("%s: the result can be sent after %v; want %v", name, sentAt, test.wantSentAt)
			}
		})
	}
}

func TestClock_makes_no_request_for_a_wait_that_is_a_small_part_of_the_timeout(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		why                          Wait
		timeout, before, wait, after time.Duration
	}{
		{why: ForRedis, timeout: 5 * time.Second, wait: time.Second, after: time.Second},
		{why: ForRedis, timeout: 5 * time.Second, before: 1500 * time.Millisecond, wait: 900 * time.Millisecond},
		{why: ForRedis, timeout: time.Minute, wait: 45 * time.Second},
		{why: ForTurn, timeout: 5 * time.Second, wait: 2 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, _, server := begin(t, options{startToClose: test.timeout})
			synctest.Sleep(test.before)
			resume := c.Pause(test.why)
			synctest.Sleep(test.wait)
			resume()
			synctest.Sleep(test.after)
			c.End(nil)
			if server.requests > 0 {
				t.Errorf("%+v: got %d requests; want none", test, server.requests)
			}
		})
	}
}

// attemptServer reports which attempt is running.
type attemptServer struct {
	*fakeServer
	attempt   int32
	describes int
}

func (s *attemptServer) DescribeWorkflowExecution(
	context.Context, *workflowservice.DescribeWorkflowExecutionRequest, ...grpc.CallOption,
) (*workflowservice.DescribeWorkflowExecutionResponse, error) {
	s.describes++
	pending := []*workflowpb.PendingActivityInfo{{Attempt: s.attempt, State: enumspb.PENDING_ACTIVITY_STATE_STARTED}}
	return &workflowservice.DescribeWorkflowExecutionResponse{PendingActivities: pending}, nil
}

func TestBegin_of_an_outdated_task_leaves_the_options_to_later_attempts(t *testing.T) {
	t.Parallel()
	sent := options{startToClose: time.Minute, attempts: 4}
	for name, test := range map[string]struct {
		attempt, maximum int32 // at the server
		omitsPolicy      bool
		wantDescribes    int
		wantChange       bool
	}{
		"later attempts were requeued":   {attempt: 5, maximum: 6, wantDescribes: 1},
		"an operator has added attempts": {attempt: 2, maximum: 6, wantDescribes: 1, wantChange: true},
		"the task has no retry policy":   {attempt: 2, maximum: 4, omitsPolicy: true, wantChange: true},
		"the task is up to date":         {attempt: 2, maximum: 4, wantChange: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				before := sent.lengthen(time.Minute, 0).withAttempts(test.maximum)
				s := &attemptServer{fakeServer: &fakeServer{t: t, began: time.Now(), options: before}, attempt: test.attempt}
				second := task{hasConnection: true, token: rand.Text(), attempt: 2, options: sent, started: s.began, scheduled: s.began}
				second.policy = &commonpb.RetryPolicy{MaximumAttempts: sent.attempts}
				if test.omitsPolicy {
					second.policy, second.options.attempts = nil, 0
				}
				c := newClock(second, &server{service: s, execution: &commonpb.WorkflowExecution{WorkflowId: "order"}})
				clocks.Store(second.token, c)
				defer c.forget()

				_, ctx := Begin(t.Context(), activity.Info{TaskToken: []byte(second.token)}, Call{Known: true, Attempts: 3})
				synctest.Wait()
				if isOutdated := test.attempt != second.attempt; (ctx.Err() != nil) != isOutdated {
					t.Errorf("the attempt's context has the error %v; want it done: %t", ctx.Err(), isOutdated)
				}
				if (s.options != before) != test.wantChange || c.IsExtendable() != test.wantChange {
					t.Errorf("the options went from %+v to %+v, and may change later: %t; want changes: %t", before, s.options, c.IsExtendable(), test.wantChange)
				}
				if s.describes != test.wantDescribes {
					t.Errorf("got %d requests for the attempt's state; want %d", s.describes, test.wantDescribes)
				}
			})
		})
	}
}

func TestEnd_makes_no_request_that_could_reach_the_next_attempt(t *testing.T) {
	t.Parallel()
	for name, runsFor := range map[string]time.Duration{"at its deadline": 5 * time.Second, "just before": 4950 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c, _, server := begin(t, options{startToClose: 5 * time.Second, scheduleToClose: time.Minute})
				waitForRedis(c, 7010*time.Millisecond)
				synctest.Sleep(runsFor)
				before := server.requests
				waitForRedis(c, time.Millisecond) // the release of a lock
				c.End(context.DeadlineExceeded)
				if server.requests != before {
					t.Errorf("got %d requests, %v before the timeout", server.requests-before, server.end()-time.Since(server.began))
				}
			})
		})
	}
}

func waitForRedis(c *Clock, d time.Duration) {
	resume := c.Pause(ForRedis)
	<-time.After(d)
	resume()
}

func TestHasScheduleToStart_ignores_the_default_of_the_server(t *testing.T) {
	t.Parallel()
	const scheduleToClose = time.Hour
	for timeout, want := range map[time.Duration]bool{0: false, time.Minute: true, scheduleToClose: false} {
		c, _, _ := begin(t, options{startToClose: time.Minute, scheduleToClose: scheduleToClose})
		c.server.options.Store(&activitypb.ActivityOptions{ScheduleToStartTimeout: durationpb.New(timeout)})
		if got := c.HasScheduleToStart(); got != want {
			t.Errorf("the server reports %v: got %t; want %t", timeout, got, want)
		}
	}
	if newClock(task{}, nil).HasScheduleToStart() {
		t.Error("got a timeout without a server")
	}
}

func TestRetry_keeps_its_heartbeat_timeout_while_updates_are_throttled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const heartbeat = 3 * time.Second
		f := &fakeServer{t: t, began: time.Now(), options: options{startToClose: time.Hour, attempts: 3}}
		f.rejection = serviceerror.NewResourceExhausted(enumspb.RESOURCE_EXHAUSTED_CAUSE_RPS_LIMIT, "namespace rate limit exceeded")
		token := f.dispatch(2, nil)
		clockOf(token).task.heartbeat = heartbeat
		Begin(t.Context(), activity.Info{TaskToken: token}, Call{Known: true, Attempts: 3})
		if took := time.Since(f.began); took > heartbeat/5 {
			t.Errorf("the retry starts after %v; want at most %v", took, heartbeat/5)
		}
	})
}
