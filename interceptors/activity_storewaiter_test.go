package interceptors

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/interceptor"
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
		"a short wait":              {wait: 19 * time.Second},
		"a third of the timeout":    {wait: 21 * time.Second, sends: true},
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
