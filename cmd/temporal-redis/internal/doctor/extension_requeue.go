package doctor

import (
	"context"
	"errors"
	"time"

	activitypb "go.temporal.io/api/activity/v1"
)

const (
	requeueSubject = "whether workers can requeue and wake an activity"

	withoutRequeues = "set the plugin's Pause.Attempts to Off, " +
		"and give activities that wait unlimited attempts, and timeouts that include their waits"
)

// checkRequeue requeues an activity that has one attempt, and wakes it. The activity is requeued with delay, which must
// be longer than ctx lasts, so that only the request to wake it can start the retry.
func checkRequeue(ctx context.Context, a *testActivity, delay time.Duration) problem {
	attempt, err := a.awaitAttempt(ctx)
	if err != nil {
		return notChecked(requeueSubject, "start the test activity", err)
	}

	options, err := attempt.updateNoField(ctx)
	switch {
	case isRejection(err):
		return cannotRequeue(limited, "the server rejected an update of no field: "+err.Error())
	case err != nil:
		return notChecked(requeueSubject, "read the activity's options", err)
	case !isComplete(options):
		return cannotRequeue(broken, "the server does not return its options")
	}

	options, err = attempt.addAttempt(ctx)
	switch {
	case isRejection(err):
		return problem{limited, "workers cannot requeue an activity (the server rejected a higher maximum of attempts: " + err.Error() + "), " +
			"so activities that wait stay in their worker; if that matters, " + withoutRequeues}
	case err != nil:
		return notChecked(requeueSubject, "add an attempt", err)
	case !isComplete(options):
		return cannotRequeue(broken, "the server does not return its options after a change")
	}

	if err := attempt.fail(ctx, delay); err != nil {
		return notChecked(requeueSubject, "end the attempt", err)
	}
	if found := checkWake(ctx, attempt, delay); found.severity != none {
		return found
	}

	if _, err := a.awaitAttempt(ctx); errors.Is(err, errClosed) {
		return cannotRequeue(broken, "the server accepted a further attempt, but did not start it")
	} else if err != nil {
		return notChecked(requeueSubject, "start the retry", err)
	}
	return problem{}
}

// checkWake checks that an update of no field shortens the delay with which an attempt has failed. It finds no problem
// if the activity has closed, because only the workflow learns why.
func checkWake(ctx context.Context, attempt activityRequests, delay time.Duration) problem {
	_, err := attempt.updateNoField(ctx)
	switch {
	case isRejection(err):
		return cannotWake("the server rejected the update: " + err.Error())
	case err != nil && !isGone(err):
		return notChecked(requeueSubject, "wake the activity", err)
	}

	pending, err := attempt.Describe(ctx)
	if err != nil && !isGone(err) {
		return notChecked(requeueSubject, "describe the test workflow", err)
	}
	// Both times are from the server's clock. A retry that is already due has no such time.
	if due := pending.GetNextAttemptScheduleTime(); due != nil && due.AsTime().Sub(attempt.startedAt) >= delay {
		return cannotWake("the server does not shorten the delay of its retry")
	}
	return problem{}
}

// isComplete reports whether the options have all fields that workers read. The long activity sets each of them.
func isComplete(options *activitypb.ActivityOptions) bool {
	return options.GetStartToCloseTimeout().AsDuration() > 0 && options.GetScheduleToCloseTimeout().AsDuration() > 0 &&
		options.GetRetryPolicy().GetMaximumAttempts() > 0
}

func cannotRequeue(how severity, why string) problem {
	return problem{how, "workers cannot requeue an activity (" + why + "), so activities that wait can fail; " + withoutRequeues}
}

func cannotWake(why string) problem {
	return problem{limited, "workers cannot wake a requeued activity (" + why + "), " +
		"so a lock or limit with many waiters can stay unused for up to 5 minutes; if that matters, " + withoutRequeues}
}
