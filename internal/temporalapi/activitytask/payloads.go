package activitytask

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/protobuf/types/known/durationpb"
)

// The SDK reads large arguments before the interceptors get a task, and stores large results after them. It does
// not report to the storage driver which task these belong to. So while any payload waits for Redis, the clocks of
// all tasks that arrive or report are paused. For unaffected tasks, that lasts microseconds.

// waitingPayloads is the number of payloads that wait for Redis. It changes under payloadsMu.
var (
	waitingPayloads atomic.Int64
	payloadsMu      sync.Mutex
)

// PayloadWaits records that a payload has started to wait for Redis. Call done exactly once, when the wait ends.
func PayloadWaits() (done func()) {
	countPayloads(+1)
	return func() { countPayloads(-1) }
}

// PayloadUnread reports that a read has given up waiting for Redis, so that its task is about to fail.
func PayloadUnread() {
	eachClock(func(c *Clock) { c.payloadUnread = c.phase == arriving })
}

// countPayloads counts a payload that starts or stops waiting. The clocks are updated when the first payload
// starts to wait, and when the last one stops.
func countPayloads(change int64) {
	payloadsMu.Lock()
	defer payloadsMu.Unlock()
	before := waitingPayloads.Load()
	after := waitingPayloads.Add(change)
	if before == 0 || after == 0 {
		eachClock((*Clock).followPayloads)
	}
}

// eachClock calls f for each clock, under its mu.
func eachClock(f func(*Clock)) {
	for _, value := range clocks.Range {
		c, _ := value.(*Clock)
		c.mu.Lock()
		f(c)
		c.mu.Unlock()
	}
}

// unreadDelay is the delay before the next attempt after requeueIfUnread has requeued an activity. The worker may
// be stopping, and its polls must have ended by then.
const unreadDelay = time.Second

// requeueIfUnread requeues an attempt that fails because an outage kept its arguments from being read.
func requeueIfUnread(ctx context.Context, report *workflowservice.RespondActivityTaskFailedRequest) {
	c := clockOf(report.GetTaskToken())
	if c == nil {
		return
	}
	c.mu.Lock()
	unread := c.phase == arriving && c.payloadUnread
	c.mu.Unlock()
	failure := report.GetFailure().GetApplicationFailureInfo()
	if !unread || failure == nil {
		return
	}
	if c.Requeue(ctx, ForRedis, unreadDelay) {
		failure.NextRetryDelay = durationpb.New(unreadDelay)
	}
}
