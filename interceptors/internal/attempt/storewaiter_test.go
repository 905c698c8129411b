package attempt

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/interceptor"

	"github.com/compozy/temporal-redis/internal/temporalapi/callheader"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
)

// heartbeatCounter stands for the SDK.
type heartbeatCounter struct {
	interceptor.ActivityOutboundInterceptorBase
	sent atomic.Int32
}

func (c *heartbeatCounter) RecordHeartbeat(context.Context, ...any)            { c.sent.Add(1) }
func (*heartbeatCounter) HasHeartbeatDetails(context.Context) bool             { return false }
func (*heartbeatCounter) GetWorkerStopChannel(context.Context) <-chan struct{} { return nil }

func TestWatchLine_sends_heartbeats_only_if_the_timeout_is_at_risk(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		work, wait time.Duration
		afterWork  func(*heartbeater)
		sends      bool
	}{
		"a short wait":              {wait: 29 * time.Second},
		"half of the timeout":       {wait: 31 * time.Second, sends: true},
		"half of it without any":    {work: 25 * time.Second, wait: 6 * time.Second, sends: true},
		"after one of the code's":   {work: 50 * time.Second, wait: 6 * time.Second, afterWork: func(h *heartbeater) { h.noteHeartbeat(nil) }},
		"after one of another wait": {work: 50 * time.Second, wait: 6 * time.Second, afterWork: func(h *heartbeater) { h.sentAt.Store(new(time.Now())) }},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, sdk := attemptOf(t, Options{}).waiter, new(heartbeatCounter)
			w.heartbeats = newHeartbeater(sdk, w.clock, activity.Info{HeartbeatTimeout: time.Minute})
			<-time.After(test.work)
			if test.afterWork != nil {
				test.afterWork(w.heartbeats)
			}
			end := storeWaiter{waiter: w, code: t.Context()}.watchLine()
			<-time.After(test.wait)
			end()
			if got := sdk.sent.Load(); (got > 0) != test.sends {
				t.Errorf("%s: got %d heartbeats; want some: %t", name, got, test.sends)
			}
		})
	}
}

func TestWatchLine_leaves_the_code_its_whole_heartbeat_timeout(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		heartbeats, returns bool
		result              error
		want                int32
	}{
		"silent code":      {want: 1},
		"code that sends":  {heartbeats: true},
		"code that ends":   {returns: true},
		"a pending result": {returns: true, result: activity.ErrResultPending, want: 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			a, sdk := attemptOf(t, Options{}), new(heartbeatCounter)
			a.waiter.heartbeats = newHeartbeater(sdk, a.clock, activity.Info{HeartbeatTimeout: time.Minute})
			for range 3 {
				end := storeWaiter{waiter: a.waiter, code: ctx}.watchLine()
				<-time.After(5 * time.Second)
				end()
			}
			<-time.After(time.Second)
			if test.heartbeats {
				a.waiter.heartbeats.noteHeartbeat(nil)
			}
			if test.returns {
				a.leave = func() {}
				_ = a.finish(ctx, test.result)
				cancel()
			}
			for _, wait := range []time.Duration{15 * time.Second, time.Hour} { // code that hangs must still time out
				<-time.After(wait)
				if got := sdk.sent.Load(); got != test.want {
					t.Errorf("%s: got %d heartbeats after %v; want %d", name, got, wait, test.want)
				}
			}
		})
	}
}

// slowMonitors need a minute for their probes.
type slowMonitors struct {
	monitors
	deniesUser bool
}

func (m *slowMonitors) AwaitProbes(context.Context) {
	<-time.After(time.Minute)
	m.isOutage = m.deniesUser
}

func TestFailedByOutage_waits_for_the_probes_after_a_denial(t *testing.T) {
	t.Parallel()
	for _, deniesUser := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			a, m := attemptOf(t, Options{}), &slowMonitors{deniesUser: deniesUser}
			a.worker.host, a.res.Health = m, m
			if got := (storeWaiter{waiter: a.waiter}).failedByOutage(t.Context(), redisstate.ErrDenied); got != deniesUser {
				t.Errorf("got an outage: %t; want %t", got, deniesUser)
			}
		})
	}
}

// outageUntil is the health of a Redis that is unavailable until this time.
type outageUntil time.Time

func (o outageUntil) Available() bool { return time.Now().After(time.Time(o)) }

func TestStatus_is_not_PAUSED_after_a_store_call_has_given_up(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		outages int
		next    func(context.Context, *attempt) // what the code does after its calls
		want    string
	}{
		"the code continues": {outages: 2, want: "[PAUSED RUNNING PAUSED RUNNING]", next: func(context.Context, *attempt) {}},
		"it waits for a provider": {outages: 1, want: "[PAUSED WAITING]", next: func(ctx context.Context, a *attempt) {
			a.status.publish(ctx, notifier.StatusWaiting, reasonProvider)
		}},
		"it returns the error": {outages: 1, want: "[PAUSED]", next: func(ctx context.Context, a *attempt) {
			_ = a.finish(ctx, redisstate.ErrUnavailable)
		}},
	} {
		synctest.Test(t, func(t *testing.T) {
			a, host := attemptOf(t, Options{}), new(recorder)
			a.sdk, a.res.Publisher = new(heartbeatCounter), host
			a.info.WorkflowExecution.ID, a.policy.Status, a.codeStarted = "order", callheader.On, true
			for range test.outages {
				a.res.Health = outageUntil(time.Now().Add(time.Minute))
				for range 3 {
					call, cancel := context.WithTimeout(t.Context(), 5*time.Second)
					storeWaiter{waiter: a.waiter, code: t.Context()}.wait(call, redisstate.ErrUnavailable)
					cancel()
				}
				test.next(t.Context(), a)
				synctest.Sleep(time.Minute)
			}
			var got []notifier.Status
			for _, ev := range host.events {
				got = append(got, ev.Status)
			}
			if fmt.Sprint(got) != test.want {
				t.Errorf("%s: got %v; want %s", name, got, test.want)
			}
		})
	}
}

// replyError is an error reply of Redis.
type replyError string

func (e replyError) Error() string { return string(e) }
func (replyError) RedisError()     {}

func TestFailedByOutage_counts_a_rejected_login_that_the_probes_miss(t *testing.T) {
	t.Parallel()
	for reply, want := range map[replyError]bool{
		"WRONGPASS invalid username-password pair or user is disabled.": true,
		"NOPERM No permissions to access a key":                         false,
	} {
		synctest.Test(t, func(t *testing.T) {
			err := fmt.Errorf("%w: %w", redisstate.ErrDenied, reply)
			var log strings.Builder
			a := attemptOf(t, Options{})
			a.worker.options.Logger = slog.New(slog.NewTextHandler(&log, nil))
			if got := (storeWaiter{waiter: a.waiter}).failedByOutage(t.Context(), err); got != want || strings.Contains(log.String(), "credentials") != want {
				t.Errorf("%s: got an outage: %t, and the log %q; want an outage and a warning: %t", reply, got, log.String(), want)
			}
		})
	}
}
