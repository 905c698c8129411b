package activitytask

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
)

// task is what the server said of an attempt when it handed it out.
type task struct {
	// shifted says that a Connection has moved the SDK's deadline. Without that, more time is of no use.
	shifted bool
	token   string // "" unless shifted
	attempt int32
	// options has the time-outs with which the activity was scheduled, whatever has changed since, and the
	// present bound of attempts.
	options            options
	started, scheduled time.Time // by this machine's clock

	heartbeat time.Duration // the time-out; 0: none
	logger    *slog.Logger
}

// age returns how long before this attempt the activity was scheduled.
func (t task) age() time.Duration { return t.started.Sub(t.scheduled) }

// mayFollowAnother reports whether the activity may have had an attempt before this one. The number alone does not
// tell: server 1.28 hands out the same one again if the activity was paused in between, as by Clock.ensureRetry.
func (t task) mayFollowAnother() bool {
	isOverdue := t.options.scheduleToClose > 0 && t.age() >= t.options.scheduleToClose
	return t.attempt > 1 || isOverdue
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
		c = newClock(taskOf(info), serverOf(info, call))
	}
	if c.server == nil { // the SDK's context has the right deadline
		return c, ctx
	}
	c.mu.Lock()
	c.enter(running)
	c.onRefusal = call.OnRefusal
	if c.task.shifted {
		c.slot = WorkerOf(ctx).Slot(info.TaskQueue)
	}
	c.mu.Unlock()

	if c.mayHaveOtherOptions(call) {
		c.restore(ctx, call)
	}
	return c, c.withDeadline(ctx, false)
}

// taskOf is for a task that did not come through a Connection.
func taskOf(info activity.Info) task {
	t := task{attempt: info.Attempt, started: time.Now(), scheduled: info.ScheduledTime}
	t.options = options{startToClose: info.StartToCloseTimeout, scheduleToClose: info.ScheduleToCloseTimeout}
	if info.RetryPolicy != nil {
		t.options.attempts = info.RetryPolicy.MaximumAttempts
	}
	return t
}

func serverOf(info activity.Info, call Call) *server {
	if call.Service == nil || info.WorkflowExecution.ID == "" || info.IsLocalActivity {
		return nil
	}
	return newServer(call.Service(), info)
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
	info.StartToCloseTimeout = c.task.options.startToClose
	info.ScheduleToCloseTimeout = c.task.options.scheduleToClose
	info.Deadline = earlier(info.Deadline, c.deadline(time.Now()))
	info.Attempt -= c.givenBack
	if c.givenBack > 0 && info.RetryPolicy != nil {
		policy := *info.RetryPolicy
		policy.MaximumAttempts = (policy.MaximumAttempts - c.givenBack) % unbounded // unbounded is 0 to the author
		info.RetryPolicy = &policy
	}
}

// End says that the interceptors are done with the attempt, which returns err.
func (c *Clock) End(err error) {
	if c.server == nil {
		return
	}
	c.mu.Lock()
	now := time.Now()
	c.leave(now)
	mustAsk := c.mustAskAtEnd(now, err)
	isLate := c.expired
	c.mu.Unlock()

	if isLate { // the SDK may not report it
		c.resumeActivity()
	}
	if mustAsk {
		c.updating.Lock()
		c.ask()
		c.updating.Unlock()
	}
	seesReport := c.task.shifted && !isPending(err)
	if !seesReport {
		c.forget()
	}
}

// isPending reports whether the code leaves the activity to be completed later, so that no report follows.
func isPending(err error) bool { return errors.Is(err, activity.ErrResultPending) }

// leave ends the phase running. The caller holds mu.
func (c *Clock) leave(now time.Time) {
	if c.phase == running && !now.Before(c.expiry(now)) { // the timer may be late
		c.expire()
	}
	c.enter(reporting)
	if c.expired {
		c.forgetSoon()
	}
	if !c.cancelsSDK { // otherwise the program's interceptors still use the context, and the SDK cancels it
		c.ctx.cancel(context.Canceled)
	}
}

// mustAskAtEnd reports whether the server needs options that no tick will send, after an attempt that returns
// err. The caller holds mu.
func (c *Clock) mustAskAtEnd(now time.Time, err error) bool {
	serverHasEndedIt := !now.Before(c.endBy(c.granted))
	if c.phase == reported || !c.flexible() || serverHasEndedIt {
		return false
	}
	if err != nil && c.wanted(now).scheduleToClose > c.granted.scheduleToClose {
		return true // the next attempt needs the outage's time
	}
	if isPending(err) || c.expired { // the server's time-out ends the attempt, and has to come at the right time
		return c.serverEndsAtWrongTime(now)
	}
	return false
}
