package interceptors

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/temporal"

	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
)

// Types of the ApplicationErrors that this package returns to Temporal. They
// are part of the public contract: retry policies may name them.
const (
	// RedisUnavailable: Redis could not serve the attempt for a reason that
	// passes. Retryable, benign, with a next-retry delay.
	RedisUnavailable = "RedisUnavailable"
	// RedisDenied: wrong password, missing ACL permission or TLS trust, after a
	// good start of the worker. Retryable, since an operator is changing
	// something.
	RedisDenied = "RedisDenied"
	// LockContended: another activity held the lock until the wait timed out, the attempt was
	// paused or reset, or its worker stopped. Retryable, benign, with a next-retry delay.
	LockContended = "LockContended"
	// LeaseLost: the lease ended while the activity ran; its result is not
	// used. Retryable.
	LeaseLost = "LeaseLost"
	// ConfigNotFound: the config that the ref names is not in Redis, and this
	// worker's redisstate.Options.Source did not bring it back. Retryable, with a
	// next-retry delay, since another worker or the program may save it.
	ConfigNotFound = "ConfigNotFound"
	// ConfigTooNew: the config was written by a newer release of this module,
	// as happens in a rolling upgrade. Retryable, since an upgraded worker can
	// read it.
	ConfigTooNew = "ConfigTooNew"
	// ConfigKeyUnknown: the config is encrypted under a key that this worker does
	// not have, as happens in a rotation of keys. Retryable, since another worker
	// may have it.
	ConfigKeyUnknown = "ConfigKeyUnknown"
	// LockKeyUnknown: the policy names a function that this worker's Options.LockKeys
	// do not have, as happens in a rolling upgrade of the program. Retryable, since
	// another worker may have it.
	LockKeyUnknown = "LockKeyUnknown"
	// ConfigUnusable: the config, its ref or the header cannot be used as it
	// is. Not retryable.
	ConfigUnusable = "ConfigUnusable"
	// PolicyInvalid: the policy asks for something that this kind of activity
	// cannot have. Not retryable.
	PolicyInvalid = "PolicyInvalid"
	// TimedOut: workers before version 0.4 report a time-out so. It wraps the temporal.TimeoutError.
	// Now the server reports all time-outs, as without the plugin.
	TimedOut = "TimedOut"
	// WorkerNotRunning: an activity began before the worker had started or after it had stopped.
	// Retryable.
	WorkerNotRunning = "WorkerNotRunning"
	// WorkerBusy: the worker has taken the attempt while others waited, and then had no slot for it.
	// Retryable, benign, with a next-retry delay.
	WorkerBusy = "WorkerBusy"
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

// reaction is what happens after an error.
type reaction int

const (
	fails   reaction = iota // the activity fails
	retries                 // Temporal retries it, if it has attempts left
	pauses                  // the same, but the attempt does not count if the author's code had not begun
)

// fault says what is reported to Temporal and to subscribers for an error.
type fault struct {
	is         error
	errType    string
	reaction   reaction
	status     notifier.Status // "": FAILED, with the error's text as its reason
	reason     string
	waitsFor   activitytask.Wait // if the reaction is pauses; the zero value is Redis
	beforeCode bool              // from the author's code, such an error is the author's own
}

// faults lists the errors that are not simply failures of the author's code. The first match
// applies: errConfig and errPolicy also wrap more specific errors.
var faults = []fault{
	{is: redisstate.ErrCorrupt, errType: ConfigUnusable},
	{is: redisstate.ErrUnavailable, errType: RedisUnavailable, reaction: pauses, status: notifier.StatusPaused, reason: reasonRedis},
	{is: redisstate.ErrClosed, errType: RedisUnavailable, reaction: pauses, status: notifier.StatusPaused, reason: reasonRedis},
	{is: redisstate.ErrDenied, errType: RedisDenied, reaction: pauses, status: notifier.StatusPaused, reason: reasonRedis},
	{is: locking.ErrNotAcquired, errType: LockContended, reaction: pauses, waitsFor: activitytask.ForTurn,
		status: notifier.StatusWaiting, reason: reasonLock},
	{is: errNoSlot, errType: WorkerBusy, reaction: pauses, waitsFor: activitytask.ForTurn,
		status: notifier.StatusWaiting, reason: reasonSlot},
	{is: errNotRunning, errType: WorkerNotRunning, reaction: pauses},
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
		return notifier.StatusTimedOut, reasonOf(cause), nil
	case err == nil:
		return notifier.StatusSuccess, "", nil
	case errors.Is(err, errPanic): // the SDK turns the panic into an error
		return notifier.StatusFailed, reasonPanic, nil
	case errors.Is(err, activity.ErrResultPending):
		return notifier.StatusWaiting, reasonPending, nil
	case temporal.IsCanceledError(cause) && (errors.Is(err, context.Canceled) || temporal.IsCanceledError(err)):
		return notifier.StatusCanceled, reasonOf(err), nil
	}
	f = a.faultOf(err)
	if f != nil && f.status != "" {
		return f.status, f.reason, f
	}
	return notifier.StatusFailed, reasonOf(err), f
}

// faultOf returns the fault of an error; nil: it is the author's own, like every ApplicationError
// that the author's code returns.
func (a *attempt) faultOf(err error) *fault {
	fromAuthorsCode := a.codeStarted && !isOwn(a.info.ActivityType.Name)
	if _, chosen := errors.AsType[*temporal.ApplicationError](err); chosen && a.codeStarted {
		return nil
	}
	i := slices.IndexFunc(faults, func(f fault) bool { return errors.Is(err, f.is) && (!f.beforeCode || !fromAuthorsCode) })
	if i < 0 {
		return nil
	}
	f := &faults[i]
	ordinaryOutage := a.policy.Pause == Off || a.worker.options.Pause.Retry != On
	if f.reaction == pauses && f.waitsFor == activitytask.ForRedis && ordinaryOutage {
		return nil
	}
	return f
}

// logRefusalByRedis logs once that Redis refuses what an activity needs. If it refuses the user
// altogether, the health monitors log that.
func (a *attempt) logRefusalByRedis(ctx context.Context, f *fault, err error) {
	if f.errType != RedisDenied || !a.available() {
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
	if f.reaction == pauses {
		options.Category = temporal.ApplicationErrorCategoryBenign
		metrics.ActivityRetries.WithLabelValues(f.errType).Inc()
	}
	if a.retryIn > 0 {
		options.NextRetryDelay = a.retryIn
		options.NonRetryable = a.env.Again // see testenv.go
		metrics.ActivityPause.WithLabelValues(telemetry.PauseRetry).Add(a.retryIn.Seconds())
	}
	return temporal.NewApplicationErrorWithOptions(err.Error(), f.errType, options) // a cause would repeat the text
}

// retryDelay is Options.RetryDelay times the number of the attempt, 5 at most. It is random, so
// that the activities of an outage do not all return at once.
func (w *workerInterceptor) retryDelay(attempt int32) time.Duration {
	mean := w.options.RetryDelay * time.Duration(min(max(attempt, 1), 5))
	return mean/2 + rand.N(mean)
}
