package activitytask

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
)

// task is what the server said of an attempt when it handed it out.
type task struct {
	token   string
	attempt int32
	// options has the time-outs with which the activity was scheduled, whatever has changed since, and the
	// present bound of attempts.
	options            options
	started, scheduled time.Time // by this machine's clock

	heartbeat time.Duration // the time-out; 0: none
	logger    *slog.Logger
}

// Call is what the workflow has said about an activity.
type Call struct {
	// Attempts is the MaximumAttempts with which it was scheduled; 0: no bound. If Known is false, nobody
	// can tell which attempts were given back.
	Attempts int32
	Known    bool
	// StartToClose and ScheduleToClose are the author's time-outs if a version before 0.4 has scheduled the
	// activity with longer ones. Otherwise both are 0.
	StartToClose, ScheduleToClose time.Duration
	// Unlimited says that version 0.1 has scheduled the activity, which kept Attempts from the server.
	Unlimited bool

	// Service reaches the server if the task did not come through a Connection. nil: no request is made.
	Service func() workflowservice.WorkflowServiceClient
	// OnRefusal is called if the server does not change the activity's options. It must not use the Clock.
	OnRefusal func(error)
}

func (c Call) widened() bool { return c.StartToClose > 0 || c.ScheduleToClose > 0 }

// Begin returns the clock of the attempt that has this info from the SDK, and a context that ends with
// the attempt's time. Call End when the attempt returns.
func Begin(ctx context.Context, info activity.Info, call Call) (*Clock, context.Context) {
	c := clockOf(info.TaskToken)
	if c == nil {
		c = newClock(taskOf(info), serverOf(info, call), false)
	}
	if c.server == nil { // the SDK's context has the right deadline
		return c, ctx
	}
	c.mu.Lock()
	c.enter(running)
	c.onRefusal = call.OnRefusal
	if c.shifted {
		c.slot = WorkerOf(ctx).Slot(info.TaskQueue)
	}
	c.mu.Unlock()
	// Only earlier attempts change options. After a reset the attempt is the first again.
	if c.task.attempt > 1 || call.widened() || c.task.options.attempts > cmp.Or(call.Attempts, unbounded) {
		c.restore(ctx, call)
	}
	return c, c.withDeadline(ctx)
}

func taskOf(info activity.Info) task {
	now := time.Now()
	t := task{attempt: info.Attempt, started: now, scheduled: info.ScheduledTime}
	t.options = options{startToClose: info.StartToCloseTimeout, scheduleToClose: info.ScheduleToCloseTimeout}
	if info.RetryPolicy != nil {
		t.options.attempts = info.RetryPolicy.MaximumAttempts
	}
	return t
}

func serverOf(info activity.Info, call Call) *server {
	run := info.WorkflowExecution
	if call.Service == nil || run.ID == "" || info.IsLocalActivity {
		return nil
	}
	return &server{call.Service(), info.Namespace, &commonpb.WorkflowExecution{WorkflowId: run.ID, RunId: run.RunID}, info.ActivityID}
}

// unbounded is a MaximumAttempts that no activity reaches. It stands for "no bound" once an attempt was
// given back, so that the server's number tells how many were.
const unbounded = 1 << 30

// restoreTimeout bounds the delay of an attempt by a server that does not answer.
const restoreTimeout = 5 * time.Second

// restore sets the author's options again, or an operator's, and finds out how many attempts were given back.
//
// Those are the attempts that the server allows beyond the author's, unless an operator has added them. To
// tell that, an activity keeps one unit of start-to-close once it was given back.
func (c *Clock) restore(ctx context.Context, call Call) {
	ctx, cancel := context.WithTimeout(ctx, restoreTimeout)
	defer cancel()
	c.updating.Lock()
	defer c.updating.Unlock()
	if c.read(ctx) != nil {
		c.trustServer()
		return
	}
	_ = c.write(ctx, func(now time.Time) options { // if that fails, tick asks in time
		if c.own.startToClose == c.task.options.startToClose.Truncate(time.Millisecond) {
			c.own.startToClose = c.task.options.startToClose
		}
		waitedBefore := c.granted.startToClose != c.own.startToClose || call.widened()
		attempts := c.granted.attempts
		if call.Known && waitedBefore {
			attempts = c.countGivenBack(call)
		}
		if call.widened() && c.granted.startToClose == c.task.options.startToClose {
			c.narrow(call, now)
		}
		restored := c.wanted(now)
		restored.attempts = attempts
		return restored
	})
}

// trustServer is for an attempt that could not read its options. Earlier attempts may have got more time for
// outages, so it leaves schedule-to-close to the server.
func (c *Clock) trustServer() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if all := c.task.options.scheduleToClose; all > 0 && !c.refused {
		c.own.scheduleToClose = c.task.started.Sub(c.task.scheduled) + all
		c.granted.scheduleToClose = c.own.scheduleToClose
		c.setTimer(time.Now())
	}
}

// countGivenBack sets givenBack, and returns how many attempts the server should allow.
func (c *Clock) countGivenBack(call Call) int32 {
	allowed, scheduled := c.granted.attempts, call.Attempts
	if call.Unlimited && (allowed == 0 || allowed == math.MaxInt32) {
		return scheduled
	}
	if scheduled == 0 || allowed >= unbounded {
		scheduled = unbounded
	}
	added := allowed - scheduled
	switch {
	case added <= 0:
	case c.task.attempt == 1: // a reset: the author's attempts begin again, and no others
		return call.Attempts
	case added < c.task.attempt: // more can only be an operator's
		c.givenBack = added
	}
	return allowed
}

// narrow replaces the longer time-outs of a version before 0.4 by the author's. How long its workers have
// waited for Redis is not known, so schedule-to-close begins now.
func (c *Clock) narrow(call Call, now time.Time) {
	c.own.startToClose = min(c.own.startToClose, cmp.Or(call.StartToClose, call.ScheduleToClose))
	if call.ScheduleToClose > 0 {
		c.own.scheduleToClose = min(c.own.scheduleToClose, now.Sub(c.task.scheduled)+call.ScheduleToClose)
		c.own.startToClose = min(c.own.startToClose, call.ScheduleToClose)
	}
}

// GivenBack returns how many earlier attempts do not count.
func (c *Clock) GivenBack() int32 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.givenBack
}

// Restore changes the SDK's info to what it would be without waits. c is nil before Begin.
func Restore(info *activity.Info, c *Clock) {
	if c == nil {
		c = clockOf(info.TaskToken)
	}
	if c == nil || c.server == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	info.StartToCloseTimeout, info.ScheduleToCloseTimeout = c.task.options.startToClose, c.task.options.scheduleToClose
	info.Deadline = earlier(info.Deadline, c.deadline(time.Now()))
	info.Attempt -= c.givenBack
	if c.givenBack > 0 && info.RetryPolicy != nil {
		policy := *info.RetryPolicy
		policy.MaximumAttempts = (policy.MaximumAttempts - c.givenBack) % unbounded
		info.RetryPolicy = &policy
	}
}

// End says that the interceptors are done with the attempt, which returns err.
func (c *Clock) End(err error) {
	if c.server == nil {
		return
	}
	pending := errors.Is(err, activity.ErrResultPending) // no report follows
	if c.leave(pending, err != nil) {
		c.updating.Lock()
		c.ask()
		c.updating.Unlock()
	}
	if pending || !c.shifted {
		c.forget()
	}
}

// leave ends the phase running. It reports whether the server needs options that no tick will send.
func (c *Clock) leave(pending, failed bool) (ask bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if c.phase == running && !now.Before(c.expiry(now)) { // also if the timer is late
		c.expire()
		c.forgetSoon()
	}
	c.enter(reporting)
	c.endContext(context.Canceled)
	switch {
	case c.phase == reported || !c.flexible() || !now.Before(c.endBy(c.granted)):
		return false
	case failed && c.wanted(now).scheduleToClose > c.granted.scheduleToClose: // the next attempt needs the outage's time
		return true
	}
	return (pending || c.expired) && c.mustAsk(now) // the server ends the attempt, at the right time
}
