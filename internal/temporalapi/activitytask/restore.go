package activitytask

import (
	"cmp"
	"context"
	"math"
	"time"
)

// The options of an activity outlast an attempt. So each retry first takes back the time that earlier attempts
// have asked for.

// unbounded is a MaximumAttempts that no activity reaches. It stands for "no bound" once an attempt was
// given back, so that the server's number tells how many were.
const unbounded = 1 << 30

// restoreTimeout bounds the delay of an attempt by a server that does not answer.
const restoreTimeout = 5 * time.Second

// mayHaveOtherOptions reports whether the activity's options may differ from the author's. Only earlier attempts
// change them, but after a reset the attempt is the first again.
func (c *Clock) mayHaveOtherOptions(call Call) bool {
	hasAddedAttempts := c.task.options.attempts > cmp.Or(call.Attempts, unbounded)
	return c.task.mayFollowAnother() || hasAddedAttempts || call.widened()
}

// restore sets the author's options again, or an operator's, and finds out how many attempts were given back.
func (c *Clock) restore(ctx context.Context, call Call) {
	ctx, cancel := context.WithTimeout(ctx, restoreTimeout)
	defer cancel()
	c.updating.Lock()
	defer c.updating.Unlock()
	if err := c.read(ctx); err != nil {
		c.trustServer()
		return
	}
	_ = c.write(ctx, func(now time.Time) options { return c.restored(now, call) }) // if that fails, tick asks in time
}

// restored returns the options with which the attempt begins, once read has learned the server's. The caller holds mu.
//
// The attempts that were given back are those that the server allows beyond the author's, unless an operator has
// added them. To tell that, an activity keeps one unit of start-to-close once it was given back.
func (c *Clock) restored(now time.Time, call Call) options {
	scheduled := c.task.options
	if c.own.startToClose == scheduled.startToClose.Truncate(time.Millisecond) { // lengthen has cut off the rest
		c.own.startToClose = scheduled.startToClose
	}
	attempts := c.granted.attempts
	waitedBefore := c.granted.startToClose != c.own.startToClose || call.widened()
	if call.Known && waitedBefore {
		attempts, c.givenBack = c.countAttempts(call)
	}
	if call.widened() && c.granted.startToClose == scheduled.startToClose { // no worker has narrowed them yet
		c.narrow(call, now)
	}
	restored := c.wanted(now)
	restored.attempts = attempts
	return restored
}

// trustServer is for an attempt that could not read its options. Earlier attempts may have got more time for
// outages, so it leaves schedule-to-close to the server.
func (c *Clock) trustServer() {
	c.mu.Lock()
	defer c.mu.Unlock()
	scheduleToClose := c.task.options.scheduleToClose
	if scheduleToClose == 0 || c.refused {
		return
	}
	c.own.scheduleToClose = c.task.age() + scheduleToClose
	c.granted.scheduleToClose = c.own.scheduleToClose
	c.setTimer(time.Now())
}

// countAttempts returns how many attempts the server should allow, and how many were given back. The caller holds mu.
func (c *Clock) countAttempts(call Call) (allowed, givenBack int32) {
	allowed = c.granted.attempts
	if call.Unlimited && (allowed == 0 || allowed == math.MaxInt32) { // as version 0.1 has left it
		return call.Attempts, 0
	}
	scheduled := call.Attempts
	if scheduled == 0 || allowed >= unbounded {
		scheduled = unbounded
	}
	added := allowed - scheduled
	switch {
	case added <= 0:
		return allowed, 0
	case c.task.attempt == 1: // a reset: the author's attempts begin again, and no others
		return call.Attempts, 0
	case added >= c.task.attempt: // more than there were: an operator has added them
		return allowed, 0
	}
	return allowed, added
}

// narrow replaces the longer time-outs of a version before 0.4 by the author's. How long its workers have
// waited for Redis is not known, so schedule-to-close begins now. The caller holds mu.
func (c *Clock) narrow(call Call, now time.Time) {
	c.own.startToClose = min(c.own.startToClose, cmp.Or(call.StartToClose, call.ScheduleToClose))
	if call.ScheduleToClose > 0 {
		c.own.scheduleToClose = min(c.own.scheduleToClose, now.Sub(c.task.scheduled)+call.ScheduleToClose)
		c.own.startToClose = min(c.own.startToClose, call.ScheduleToClose)
	}
}
