package interceptors

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/temporal"

	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/internal/temporalapi/history"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
)

// Fixed reasons in status events. Other reasons are the texts of errors.
const (
	reasonLock    = "lock"
	reasonPending = "result pending"
	reasonPanic   = "panic"
	reasonRedis   = "redis"
	reasonSlot    = "slot"
)

// Errors that the steps of an attempt wrap.
var (
	errConfig     = errors.New("the activity's config")
	errPolicy     = errors.New("the policy does not fit the activity")
	errLeaseLost  = errors.New("the lease was lost while the activity ran; its result is not used")
	errNotRunning = errors.New("the worker's Redis plugin is not running")
	errNoSlot     = errors.New("all activity slots of the worker are taken")
	errStopping   = errors.New("the worker stops")
	errPanic      = errors.New("panic")
)

// policyError returns the error of an activity that cannot have what its policy asks for.
func (a *attempt) policyError(why error) error {
	return fmt.Errorf("%w: activity type %q: %w", errPolicy, a.info.ActivityType.Name, why)
}

// reaction is what happens after an error.
type reaction int

const (
	fails     reaction = iota // the activity fails
	retries                   // Temporal retries it, if it has attempts left
	givesBack                 // the same, but the attempt does not count if the author's code had not begun
)

// fault says what is reported to Temporal and to subscribers for an error.
type fault struct {
	is         error
	errType    string
	reaction   reaction
	status     notifier.Status // "": FAILED, with the error's text as its reason
	reason     string
	waitsFor   activitytask.Wait // if the reaction is givesBack; the zero value is Redis
	beforeCode bool              // from the author's code, such an error is the author's own
}

// faults lists the errors that are not simply failures of the author's code. The first match
// applies: errConfig and errPolicy also wrap more specific errors.
var faults = []fault{
	{is: redisstate.ErrCorrupt, errType: ConfigUnusable},
	{is: redisstate.ErrUnavailable, errType: RedisUnavailable, reaction: givesBack, status: notifier.StatusPaused, reason: reasonRedis},
	{is: redisstate.ErrClosed, errType: RedisUnavailable, reaction: givesBack, status: notifier.StatusPaused, reason: reasonRedis},
	{is: redisstate.ErrDenied, errType: RedisDenied, reaction: givesBack, status: notifier.StatusPaused, reason: reasonRedis},
	{is: locking.ErrNotAcquired, errType: LockContended, reaction: givesBack, waitsFor: activitytask.ForTurn,
		status: notifier.StatusWaiting, reason: reasonLock},
	{is: errNoSlot, errType: WorkerBusy, reaction: givesBack, waitsFor: activitytask.ForTurn,
		status: notifier.StatusWaiting, reason: reasonSlot},
	{is: errNotRunning, errType: WorkerNotRunning, reaction: givesBack},
	{is: errLeaseLost, errType: LeaseLost, reaction: retries},
	{is: errNoKey, errType: LockKeyUnknown, reaction: retries},
	{is: errPolicy, errType: PolicyInvalid},
	{is: locking.ErrInvalidResource, errType: PolicyInvalid, beforeCode: true}, // from the key function
	{is: redisstate.ErrNotFound, errType: ConfigNotFound, reaction: retries, beforeCode: true},
	{is: redisstate.ErrSourceFailed, errType: ConfigNotFound, reaction: retries, beforeCode: true},
	{is: redisstate.ErrNewerFormat, errType: ConfigTooNew, reaction: retries, beforeCode: true},
	{is: redisstate.ErrUnknownKey, errType: ConfigKeyUnknown, reaction: retries, beforeCode: true},
	{is: redisstate.ErrWrongType, errType: ConfigUnusable, beforeCode: true},
	{is: redisstate.ErrTooLarge, errType: ConfigUnusable, beforeCode: true},
	{is: redisstate.ErrInvalidKey, errType: ConfigUnusable, beforeCode: true},
	{is: errConfig, errType: ConfigUnusable}, // only this value is affected
}

// outcome classifies the end of an attempt. No other function does. Without a fault, err is the
// author's own, or nil.
func (a *attempt) outcome(ctx context.Context, err error) (status notifier.Status, reason string, f *fault) {
	cause := context.Cause(ctx) // nil: ctx has not ended
	switch {
	case errors.Is(cause, context.DeadlineExceeded): // whatever the code returned: nobody gets it
		return notifier.StatusTimedOut, history.ReasonOf(cause), nil
	case err == nil:
		return notifier.StatusSuccess, "", nil
	case errors.Is(err, errPanic): // the SDK turns the panic into an error
		return notifier.StatusFailed, reasonPanic, nil
	case errors.Is(err, activity.ErrResultPending):
		return notifier.StatusWaiting, reasonPending, nil
	case temporal.IsCanceledError(cause) && (errors.Is(err, context.Canceled) || temporal.IsCanceledError(err)):
		return notifier.StatusCanceled, history.ReasonOf(err), nil
	}
	f = a.faultOf(err)
	if f != nil && f.status != "" {
		return f.status, f.reason, f
	}
	return notifier.StatusFailed, history.ReasonOf(err), f
}

// faultOf returns the fault of an error, or nil if the error is the author's own.
func (a *attempt) faultOf(err error) *fault {
	_, isApplicationError := errors.AsType[*temporal.ApplicationError](err)
	if isApplicationError && a.codeBegan { // the author has chosen what happens
		return nil
	}
	i := slices.IndexFunc(faults, func(f fault) bool {
		if f.beforeCode && a.authorsCodeBegan() {
			return false
		}
		return errors.Is(err, f.is)
	})
	if i < 0 {
		return nil
	}
	f := &faults[i]
	outagesAreFailures := a.policy.Pause == Off || a.worker.options.Pause.Retry != On
	if outagesAreFailures && f.reaction == givesBack && f.waitsFor == activitytask.ForRedis {
		return nil
	}
	return f
}

// logRefusalByRedis logs once that Redis refuses what an activity needs. If it refuses the user
// altogether, the health monitors log that.
func (a *attempt) logRefusalByRedis(ctx context.Context, f *fault, err error) {
	if f.errType != RedisDenied || a.redisIsAway() {
		return
	}
	a.worker.warnedOfRedis.Do(func() {
		a.worker.options.Logger.WarnContext(ctx, "Redis refuses a command or key that an activity needs; grant the permission (docs/acl.md)",
			"op", "activity", "activity_type", a.info.ActivityType.Name, "error", err)
	})
}

// errorOf returns the error for Temporal after a fault. It is not wrapped: Temporal would lose its
// type, delay and category. The plugin sets the delay only after an attempt that is given back, since the
// author's back-off is for attempts that count.
func (a *attempt) errorOf(f *fault, err error) error {
	metrics := a.worker.metrics
	options := temporal.ApplicationErrorOptions{NonRetryable: f.reaction == fails}
	if f.reaction == givesBack {
		options.Category = temporal.ApplicationErrorCategoryBenign
		metrics.ActivityRetries.WithLabelValues(f.errType).Inc()
	}
	message := err.Error()
	if a.isGivenBack() {
		message += "; not an error, and not counted as an attempt"
		options.NextRetryDelay = a.retryIn
		options.NonRetryable = a.env.Again // see testenv.go
		metrics.ActivityPause.WithLabelValues(telemetry.PauseRetry).Add(a.retryIn.Seconds())
	}
	return temporal.NewApplicationErrorWithOptions(message, f.errType, options) // a cause would repeat the text
}
