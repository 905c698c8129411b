package activitytask

import (
	"cmp"
	"math"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	"google.golang.org/protobuf/types/known/durationpb"
)

// This file has the arithmetic that encodes waits and requeues in an activity's options; see "The odd numbers" in the
// package comment. Its functions are pure. Workers of other versions decode the same values, so these must not change.
//
// Unless a function states another range, a duration is between 0 and maxDuration, a maximum of attempts is between 0
// (unlimited) and math.MaxInt32, and the number of an attempt is between 1 and unbounded/2.

// maxDuration is the value at which the server caps timeouts and retry intervals. The sum of two such durations does
// not overflow.
const maxDuration = 100 * 365 * 24 * time.Hour

// capped returns any duration that is not negative as the server stores it.
func capped(d time.Duration) time.Duration { return min(d, maxDuration) }

// options are the activity options that this package changes.
type options struct {
	startToClose    time.Duration
	scheduleToClose time.Duration // 0: none
	attempts        int32         // 0: unlimited, or not known

	newMaxInterval time.Duration // the retry policy's new MaximumInterval, only in an update; 0 means unchanged
}

// lengthen returns the options with the given times added to their timeouts. It never shortens a timeout, because the
// server would then permanently cap the heartbeat timeout at the shorter value. So negative times count as 0. The
// results can exceed maxDuration, and the server then caps them.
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

// unit is the step in which workers lengthen start-to-close. The next attempt has to tell the time that workers have
// added from an operator's change, and the server does not record who changed an option. Operators set whole
// milliseconds and each unit adds one nanosecond, so the leftover nanoseconds of a timeout count its units.
const unit = 100*time.Millisecond + time.Nanosecond

// unitsIn returns how many units cover a duration.
func unitsIn(d time.Duration) int64 { return int64((d + unit - 1) / unit) }

// withoutUnits returns a start-to-close timeout as it was before workers lengthened it, rounded down to milliseconds.
// The result is right for fewer than a million units, which is 27.8 hours of waiting in one attempt. The count then
// wraps, and the timeout stays too long by that time.
func withoutUnits(timeout time.Duration) time.Duration {
	units := int64(timeout % time.Millisecond)
	if added := time.Duration(units) * unit; added < timeout {
		return timeout - added
	}
	return timeout
}

// withFraction restores the fraction of a millisecond that lengthen has cut off the scheduled start-to-close timeout.
// own is the result of withoutUnits. It is returned unchanged if an operator has set it.
func withFraction(own, scheduled time.Duration) time.Duration {
	if own == scheduled.Truncate(time.Millisecond) {
		return scheduled
	}
	return own
}

// isMarked reports whether the server's start-to-close timeout has units, as it does after a requeue. own is the timeout
// without units. The server cuts the units off a timeout of maxDuration, so such a timeout always counts as marked.
func isMarked(present, own time.Duration) bool { return present != own || own >= maxDuration }

// unbounded is a MaximumAttempts that no activity reaches. It stands for "unlimited" once an attempt was requeued,
// so that the server's maximum counts the requeues. A higher configured maximum counts as unlimited too.
//
// In the following functions, allowed is the server's maximum, and configured is the one that the workflow has set.
// They can miscount if configured differs from unbounded by no more than the number of the attempt.
const unbounded = 1 << 30

// allowedAfterRequeue returns the maximum with which an attempt is requeued. requeued counts the earlier requeues. The
// result is above attempt, and at most unbounded+attempt, so it does not overflow.
func allowedAfterRequeue(allowed, attempt, requeued int32) int32 {
	if allowed <= 0 || allowed-attempt >= unbounded {
		allowed = unbounded + requeued
	}
	// An operator may have set MaximumAttempts below the attempt number that the requeues have already reached.
	return max(allowed, attempt) + 1
}

// allowedAfterReset returns the maximum with only one of the attempts that requeues have added. requeued is at least 1.
func allowedAfterReset(allowed, requeued int32) int32 { return allowed - requeued + 1 }

// hasAddedAttempts reports whether a requeue or an operator has added to the configured attempts.
func hasAddedAttempts(allowed, configured int32) bool {
	return allowed != configured && allowed > min(cmp.Or(configured, unbounded), unbounded)
}

// countRequeues returns the maximum that the server should have for a marked activity, and how many attempts before this
// one were requeued. That count is between 0 and attempt-1.
func countRequeues(allowed, configured, attempt int32) (wanted, requeued int32) {
	added := allowed - configured
	if configured == 0 || allowed >= unbounded {
		added = allowed - unbounded
	}
	switch {
	case added <= 0:
		return allowed, 0
	case attempt == 1: // a reset: the configured attempts start over, without the added ones
		return configured, 0
	case added >= attempt: // more than the earlier attempts could have added, so an operator has added them
		return allowed, 0
	}
	return allowed, added
}

// allowedWithoutRequeues returns the maximum that the activity's code sees. requeued is from countRequeues.
func allowedWithoutRequeues(allowed, configured, requeued int32) int32 {
	if requeued == 0 {
		return allowed
	}
	own := (allowed - requeued) % unbounded // turns unbounded back into 0, Temporal's value for unlimited attempts
	if own == 0 && configured >= unbounded {
		return configured
	}
	return own
}

// loweredMark is added to a maximum interval that a worker has lowered. Operators set whole milliseconds, so the extra
// nanosecond shows that the value comes from a worker.
const loweredMark = time.Nanosecond

func isLowered(maximum time.Duration) bool { return maximum%time.Millisecond == loweredMark }

// ownBackoff computes the delay that would follow an attempt if the activity had never been requeued.
//
// The server counts requeues in its exponential backoff: after six of them, 5 s become 320 s. A worker can correct that
// for a failure, with NextRetryDelay, but not for a timeout. So each attempt after a requeue lowers the retry policy's
// maximum interval to its own backoff: 5 s for the first run of the code, 10 s for the second, and so on.
type ownBackoff struct {
	attempt, requeued int32         // the attempt's number, and how many earlier attempts were requeued
	configuredMax     time.Duration // Call.MaxInterval, capped
}

// maxBeforeLowering returns the server's maximum interval as it was before any worker lowered it.
func (b ownBackoff) maxBeforeLowering(maximum time.Duration) time.Duration {
	if isLowered(maximum) && maximum < b.configuredMax {
		return b.configuredMax
	}
	return maximum
}

// delay returns the backoff without the requeues. policy is the retry policy as the server has it now.
func (b ownBackoff) delay(policy *commonpb.RetryPolicy) time.Duration {
	return backoffAfter(&commonpb.RetryPolicy{
		InitialInterval:    policy.GetInitialInterval(),
		BackoffCoefficient: policy.GetBackoffCoefficient(),
		MaximumInterval:    durationpb.New(b.maxBeforeLowering(policy.GetMaximumInterval().AsDuration())),
	}, b.attempt-b.requeued)
}

// newMaxInterval returns the maximum interval that the server needs during the attempt, or 0 if the policy already has
// that interval. Only the configured maximum is lowered, because the next attempt could not restore any other.
func (b ownBackoff) newMaxInterval(policy *commonpb.RetryPolicy) time.Duration {
	present := policy.GetMaximumInterval().AsDuration()
	wanted := b.maxBeforeLowering(present)
	isInflated := b.requeued > 0 && policy.GetBackoffCoefficient() > 1
	if isInflated && wanted == b.configuredMax {
		// Round up, so that the maximum interval is never below the initial interval.
		roundedUp := (b.delay(policy) + time.Millisecond - 1).Truncate(time.Millisecond)
		wanted = min(roundedUp+loweredMark, wanted)
	}
	if wanted == present {
		return 0
	}
	return wanted
}

// backoffAfter returns the delay that a retry policy gives after the attempt with this number has failed. The result is
// at most the maximum interval, even if the power is infinite.
func backoffAfter(policy *commonpb.RetryPolicy, attempt int32) time.Duration {
	maximum := policy.GetMaximumInterval().AsDuration()
	if maximum == 0 {
		maximum = maxDuration
	}
	delay := float64(policy.GetInitialInterval().AsDuration()) * math.Pow(policy.GetBackoffCoefficient(), float64(attempt-1))
	return time.Duration(min(delay, float64(maximum)))
}
