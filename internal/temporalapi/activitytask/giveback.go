package activitytask

import (
	"cmp"
	"context"
	"time"

	"go.temporal.io/api/workflowservice/v1"
)

// reportMargin is the time that the report of a failure may need to reach the server.
const reportMargin = 5 * time.Second

// givingBack bounds the attempts of a process that are being given back. Those of an outage all want to
// at the same moment, and must not keep the server from those that ask for time.
var givingBack = make(chan struct{}, 16)

// GiveBack has the server allow one attempt more, so that the failure which ends this one does not count.
// why is what the attempt has waited for, and delay the failure's NextRetryDelay. GiveBack reports whether
// the attempt has to end now. If not, a failure would count, or be final.
//
// ctx is the attempt's, and may have ended.
func (c *Clock) GiveBack(ctx context.Context, why Wait, delay time.Duration) bool {
	if c.server == nil {
		return false
	}
	givingBack <- struct{}{}
	defer func() { <-givingBack }()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
	defer cancel()
	c.updating.Lock()
	defer c.updating.Unlock()
	c.mu.Lock()
	useless, details := c.expired || c.refused, c.details
	c.mu.Unlock()
	if useless || c.read(ctx) != nil {
		return false
	}
	// The SDK holds heartbeats back, and may not know of a cancellation or of an operator's pause yet.
	var state *workflowservice.RecordActivityTaskHeartbeatResponse
	if c.shifted {
		err := repeat(ctx, func() (err error) {
			state, err = c.server.heartbeat(ctx, c.task.token, details)
			return err
		})
		if isGone(err) { // the activity has another attempt by now
			c.undoIfReset(ctx)
		}
		if err != nil {
			return false
		}
	}
	if state.GetCancelRequested() { // the server would take a failure for the activity's result
		return false
	}

	// The server ends retries at the schedule-to-close time-out that the activity was scheduled with,
	// whatever it has granted since. Only an activity that is paused gets another attempt after that.
	all := c.task.options.scheduleToClose
	pause := all > 0 && time.Since(c.task.scheduled)+delay+reportMargin > all && !state.GetActivityPaused()
	if pause && !c.pauseUntilReported(ctx, delay) {
		pause = false
		if time.Since(c.task.scheduled)+delay > all {
			return false
		}
	}

	err := c.write(ctx, func(now time.Time) options { return c.forNextAttempt(now, why, delay) })
	if err != nil && (isRefusal(err) || isGone(err)) {
		if pause {
			c.resumeActivity()
		}
		return false
	}
	// A request without a reply may have been executed. If the attempt went on, the code could then run
	// once more than its author allowed.
	c.mu.Lock()
	defer c.mu.Unlock()
	c.enter(reported)
	return true
}

// undoIfReset takes back the attempts that workers have added, if an operator has reset the activity during this
// attempt. The server then counts from 1 again, and ends this attempt by its time-out, which must not count.
func (c *Clock) undoIfReset(ctx context.Context) {
	if attempt := c.server.attempt(ctx); attempt == 0 || attempt >= c.task.attempt {
		return
	}
	_ = c.write(ctx, func(time.Time) options {
		undone := c.granted
		if c.givenBack > 0 {
			undone.attempts -= c.givenBack - 1
			c.givenBack = 1
		}
		return undone
	})
}

// forNextAttempt returns the options with which the attempt is given back.
func (c *Clock) forNextAttempt(now time.Time, why Wait, delay time.Duration) options {
	c.account(now)
	outage := c.outage
	if why == ForRedis {
		outage += 2*delay + time.Second // an unpause takes up to twice the delay, and the server's timers are late
	}
	// Start-to-close lasts until the report, and has at least the unit that Clock.restore looks for.
	more := max(now.Add(reportMargin).Sub(c.task.started.Add(c.own.startToClose)), unit)
	return c.own.lengthen(more, max(outage, unit), cmp.Or(c.granted.attempts, unbounded)+1)
}

// pauseUntilReported pauses the activity, and reports whether that worked. Only a Connection sees the
// report, after which the activity has to go on.
func (c *Clock) pauseUntilReported(ctx context.Context, delay time.Duration) bool {
	if !c.shifted {
		return false
	}
	err := c.server.pause(ctx)
	if isRefusal(err) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	jitter := 2 * delay
	c.unpause = &jitter // also after an error: the request may have been executed
	return err == nil
}

// resumeActivity undoes pauseUntilReported.
func (c *Clock) resumeActivity() {
	c.mu.Lock()
	jitter := c.unpause
	c.unpause = nil
	c.mu.Unlock()
	if jitter == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	if err := c.server.unpause(ctx, *jitter); err != nil && !isGone(err) {
		c.task.logger.Error("an activity stays paused; continue it with `temporal activity unpause`",
			"op", "activity", "workflow_id", c.server.execution.GetWorkflowId(), "activity_id", c.server.activityID, "error", err)
	}
}
