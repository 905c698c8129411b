package doctor

import (
	"context"
	"errors"
	"time"
)

const lateRequeueSubject = "whether workers can requeue an activity after its schedule-to-close timeout"

// checkLateRequeue requeues an attempt that has outlived the schedule-to-close timeout with which it was scheduled. The
// server retries such an activity only if it is paused, so workers end the attempt between a pause and an unpause.
func checkLateRequeue(ctx context.Context, a *testActivity, attempt activityRequests) problem {
	const delay = time.Millisecond
	if err := attempt.Pause(ctx, requeueReason); err != nil {
		return lateRequestFailed("pause the activity", err)
	}
	if _, err := attempt.addAttempt(ctx); err != nil {
		return lateRequestFailed("add an attempt", err)
	}
	if err := attempt.fail(ctx, delay); err != nil {
		return notChecked(lateRequeueSubject, "end the attempt", err)
	}

	// If the server has ignored the pause, the activity is gone by now, and awaitAttempt reports that.
	if err := attempt.Unpause(ctx, delay); err != nil && !isGone(err) {
		return lateRequestFailed("unpause the activity", err)
	}
	pending, err := attempt.Describe(ctx)
	if err != nil && !isGone(err) {
		return notChecked(lateRequeueSubject, "describe the test workflow", err)
	}
	if pending.GetPaused() {
		return cannotRequeueLate(broken, "the server accepted an unpause, but the activity stays paused")
	}

	if _, err := a.awaitAttempt(ctx); errors.Is(err, errClosed) {
		return cannotRequeueLate(broken, "the server accepted a pause, but did not retry the activity")
	} else if err != nil {
		return notChecked(lateRequeueSubject, "start the retry", err)
	}
	return problem{}
}

func lateRequestFailed(step string, err error) problem {
	if isRejection(err) {
		return cannotRequeueLate(limited, "the server rejected the request to "+step+": "+err.Error())
	}
	return notChecked(lateRequeueSubject, step, err)
}

func cannotRequeueLate(how severity, why string) problem {
	return problem{how, "workers cannot requeue an activity after its schedule-to-close timeout (" + why + "), " +
		"so a longer outage of Redis can fail or block it; give activities that need Redis no such timeout"}
}
