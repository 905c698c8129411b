package activitytask

import (
	"time"
)

// options are the activity options that this package changes.
type options struct {
	startToClose    time.Duration
	scheduleToClose time.Duration // 0: none
	attempts        int32         // 0: unlimited, or not known

	newMaxInterval time.Duration // the retry policy's new MaximumInterval, only in an update; 0 means unchanged
}

// unit is the step in which workers lengthen start-to-close. The next attempt has to tell the time that workers have
// added from an operator's change, and the server does not record who changed an option. Operators set whole
// milliseconds and each unit adds one nanosecond, so the leftover nanoseconds of a timeout count its units.
const unit = 100*time.Millisecond + time.Nanosecond

// maxDuration is the value at which the server caps timeouts and retry intervals.
const maxDuration = 100 * 365 * 24 * time.Hour

// unitsIn returns how many units cover a duration.
func unitsIn(d time.Duration) int64 { return int64((d + unit - 1) / unit) }

// withoutUnits returns a start-to-close timeout as it was before workers lengthened it.
func withoutUnits(timeout time.Duration) time.Duration {
	units := int64(timeout % time.Millisecond)
	if added := time.Duration(units) * unit; added < timeout {
		return timeout - added
	}
	return timeout
}

// lengthen returns the options with the given times added to their timeouts. It never shortens a timeout, because the
// server would then permanently cap the heartbeat timeout at the shorter value.
func (o options) lengthen(moreStartToClose, moreScheduleToClose time.Duration) options {
	rounded := o.startToClose.Truncate(time.Millisecond)
	var units int64
	if moreStartToClose > 0 {
		units = unitsIn(o.startToClose - rounded + moreStartToClose)
	}
	if o.scheduleToClose > 0 {
		o.scheduleToClose += max(moreScheduleToClose, 0)
		units = min(units, unitsIn(o.scheduleToClose-o.startToClose)) // start-to-close cannot exceed schedule-to-close
	}
	if units <= 0 {
		return o
	}
	o.startToClose = rounded + time.Duration(units)*unit
	if o.scheduleToClose > 0 {
		// The server caps start-to-close at schedule-to-close, which would destroy the count of units.
		o.scheduleToClose = max(o.scheduleToClose, o.startToClose)
	}
	return o
}

func (o options) withAttempts(attempts int32) options {
	o.attempts = attempts
	return o
}
