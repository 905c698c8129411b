package activitytask

import (
	"context"
	"crypto/rand"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	activitypb "go.temporal.io/api/activity/v1"
	"go.temporal.io/api/serviceerror"
	"go.temporal.io/sdk/activity"
	"google.golang.org/protobuf/types/known/durationpb"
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

func TestEnd_makes_no_request_that_could_reach_the_next_attempt(t *testing.T) {
	t.Parallel()
	for name, runsFor := range map[string]time.Duration{"at its deadline": 5 * time.Second, "just before": 4950 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c, _, server := begin(t, options{startToClose: 5 * time.Second, scheduleToClose: time.Minute})
				waitForRedis(c, 7010*time.Millisecond)
				<-time.After(runsFor)
				synctest.Wait()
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
