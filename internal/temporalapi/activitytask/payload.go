package activitytask

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/protobuf/types/known/durationpb"
)

// The SDK reads large arguments before the interceptors have a task, and stores large results after them,
// and it does not tell the storage driver which task these belong to. So while any payload waits for
// Redis, the clocks of all tasks that arrive or report are paused. For the others that lasts microseconds.

// waitingPayloads is the number of payloads that wait for Redis. It changes under payloadsMu.
var (
	waitingPayloads atomic.Int64
	payloadsMu      sync.Mutex
)

// PayloadWaits says that a payload waits for Redis until done is called, once.
func PayloadWaits() (done func()) {
	countPayloads(+1)
	return func() { countPayloads(-1) }
}

// PayloadUnread says that a payload has waited for Redis in vain, so that its task is about to fail.
func PayloadUnread() {
	for _, value := range clocks.Range {
		c, _ := value.(*Clock)
		c.mu.Lock()
		c.unread = c.phase == arriving
		c.mu.Unlock()
	}
}

func countPayloads(change int64) {
	payloadsMu.Lock()
	defer payloadsMu.Unlock()
	if now := waitingPayloads.Add(change); now > 0 && now-change > 0 {
		return
	}
	for _, value := range clocks.Range {
		c, _ := value.(*Clock)
		c.mu.Lock()
		c.enter(c.phase)
		c.mu.Unlock()
	}
}

// enter sets the phase, and pauses the clock and frees the slot for as long as a payload may hold up the task.
func (c *Clock) enter(next phase) {
	if c.phase != reported { // the activity's code may complete it by its token
		c.phase = next
	}
	heldUp := (c.phase == arriving || c.phase == reporting) && !c.expired && waitingPayloads.Load() > 0
	switch {
	case heldUp && c.release == nil:
		ctx, cancel := context.WithCancel(context.Background())
		c.release = cancel
		c.countPause(ForRedis, +1)
		c.slot.StepAside()
		if c.task.heartbeat > 0 {
			go c.heartbeat(ctx, c.details)
		}
	case !heldUp && c.release != nil:
		c.release()
		c.release = nil
		c.countPause(ForRedis, -1)
		c.slot.Leave()
	}
}

// noteDetails remembers the details of a heartbeat, since each heartbeat replaces those of the last.
func noteDetails(heartbeat *workflowservice.RecordActivityTaskHeartbeatRequest) {
	if c := clockOf(heartbeat.GetTaskToken()); c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.details = heartbeat.GetDetails()
	}
}

// heartbeat sends heartbeats until ctx ends. Those of the SDK are out of reach here.
func (c *Clock) heartbeat(ctx context.Context, details *commonpb.Payloads) {
	for next := unit; ; next = c.task.heartbeat / 2 {
		select {
		case <-time.After(next):
		case <-ctx.Done():
			return
		}
		if _, err := c.server.heartbeat(ctx, c.task.token, details); isGone(err) {
			return
		}
	}
}

// unreadDelay is the delay before the next attempt of one that giveBackUnread gave back. The worker may be
// stopping, and its polls must have ended by then.
const unreadDelay = time.Second

// giveBackUnread gives back an attempt that fails because its arguments have waited for Redis in vain.
func giveBackUnread(ctx context.Context, report *workflowservice.RespondActivityTaskFailedRequest) {
	c := clockOf(report.GetTaskToken())
	if c == nil {
		return
	}
	c.mu.Lock()
	unread := c.phase == arriving && c.unread
	c.mu.Unlock()
	failure := report.GetFailure().GetApplicationFailureInfo()
	if unread && failure != nil && c.GiveBack(ctx, ForRedis, unreadDelay) {
		failure.NextRetryDelay = durationpb.New(unreadDelay)
	}
}
