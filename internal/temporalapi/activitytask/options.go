package activitytask

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
)

// options are those of an activity that this package changes.
type options struct {
	startToClose    time.Duration
	scheduleToClose time.Duration // 0: none
	attempts        int32         // 0: no bound, or not known
}

// unit is the step in which workers lengthen start-to-close. The next attempt has to tell their time from
// an operator's, and the server has no place for a note. People type whole milliseconds, so the
// nanoseconds of a time-out say how many units it has.
const unit = 100*time.Millisecond + time.Nanosecond

// unitsIn returns how many units cover a duration.
func unitsIn(d time.Duration) int64 { return int64((d + unit - 1) / unit) }

// withoutUnits returns a start-to-close time-out as it was before workers lengthened it.
func withoutUnits(timeout time.Duration) time.Duration {
	units := int64(timeout % time.Millisecond)
	if added := time.Duration(units) * unit; added < timeout {
		return timeout - added
	}
	return timeout
}

// lengthen returns options with longer time-outs, and never with shorter ones: the server would cut the
// heartbeat time-out to them for good.
func (o options) lengthen(moreStartToClose, moreScheduleToClose time.Duration) options {
	rounded := o.startToClose.Truncate(time.Millisecond)
	var units int64
	if moreStartToClose > 0 {
		units = unitsIn(o.startToClose - rounded + moreStartToClose)
	}
	if o.scheduleToClose > 0 {
		o.scheduleToClose += max(moreScheduleToClose, 0)
		units = min(units, unitsIn(o.scheduleToClose-o.startToClose)) // more is of no use
	}
	if units <= 0 {
		return o
	}
	o.startToClose = rounded + time.Duration(units)*unit
	if o.scheduleToClose > 0 { // the server would cut start-to-close to it, and so to no multiple of unit
		o.scheduleToClose = max(o.scheduleToClose, o.startToClose)
	}
	return o
}

func (o options) withAttempts(attempts int32) options {
	o.attempts = attempts
	return o
}

// read learns the server's options. What this clock did not set itself is an operator's choice, or
// that of an earlier attempt. The caller holds updating.
func (c *Clock) read(ctx context.Context) error {
	c.mu.Lock()
	isReported := c.phase == reported
	c.mu.Unlock()
	if isReported {
		return context.Canceled
	}
	present, err := c.server.getOptions(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		return c.failed(err)
	}
	if present.startToClose != c.granted.startToClose {
		c.own.startToClose = withoutUnits(present.startToClose)
	}
	if present.scheduleToClose != c.granted.scheduleToClose {
		c.own.scheduleToClose = present.scheduleToClose
	}
	c.granted = present
	c.readAt = time.Now()
	return nil
}

// write sets the options that want returns, which runs under mu. It follows read, and the caller holds
// updating.
func (c *Clock) write(ctx context.Context, want func(now time.Time) options) error {
	c.mu.Lock()
	from := c.granted
	to := want(time.Now())
	c.mu.Unlock()
	raisesAttempts := to.attempts > from.attempts
	var err error
	if to != from {
		to, err = c.server.setOptions(ctx, from, to)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if codeOf(err) == codes.InvalidArgument && raisesAttempts { // the server may still grant time
		c.reportRefusal(err)
		return err
	}
	if err != nil {
		return c.failed(err)
	}
	c.granted = to
	c.grantedAt = time.Now()
	c.setTimer(c.grantedAt)
	return nil
}

// failed notes what the error of a request means for further ones, and returns it. The caller holds mu.
func (c *Clock) failed(err error) error {
	if !isFinal(err) {
		return err
	}
	c.refused = true
	if c.grantedAt.Equal(c.task.started) { // nobody has changed anything, whatever newClock has assumed
		c.own, c.granted = c.task.options, c.task.options
	}
	c.setTimer(time.Now())
	if isRefusal(err) {
		c.reportRefusal(err)
	}
	return err
}

func (c *Clock) reportRefusal(err error) {
	if c.onRefusal != nil {
		c.onRefusal(err)
	}
}
