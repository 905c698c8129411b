package attempt

import (
	"errors"
	"slices"

	"go.temporal.io/sdk/temporal"

	"github.com/compozy/temporal-redis/interceptors/internal/events"
	"github.com/compozy/temporal-redis/internal/bridge/reason"
	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/internal/temporalapi/callheader"
	"github.com/compozy/temporal-redis/internal/temporalapi/errtype"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
)

// Fixed reasons in status events. Other reasons are the texts of errors.
const (
	reasonLock     = reason.Lock
	reasonPending  = reason.ResultPending
	reasonPanic    = "panic"
	reasonProvider = reason.Provider
	reasonRedis    = reason.Redis
	reasonSlot     = reason.Slot
)

// Errors that the steps of an attempt wrap.
var (
	errConfig     = errors.New("cannot load the activity's config")
	errPolicy     = errors.New("the activity's lock, limit or policy cannot be applied")
	errLeaseLost  = errors.New("the lease was lost while the activity ran; its result is discarded")
	errHoldLost   = errors.New("the workflow no longer holds the lock")
	errNotRunning = errors.New("the worker's Redis plugin is not running")
	errNoSlot     = errors.New("all activity slots of the worker are in use")
	errStopping   = errors.New("the worker is stopping")
	errPanic      = errors.New("panic")
)

// reaction is what happens after an error.
type reaction int

const (
	fails    reaction = iota // the activity fails
	retries                  // Temporal retries it, if it has attempts left
	requeues                 // like retries, but the attempt does not count if the user's code has not started
)

// fault describes what is reported to Temporal and to subscribers for an error.
type fault struct {
	is         error
	errType    string
	reaction   reaction
	status     notifier.Status // if empty, the status is FAILED, with the error's text as its reason
	reason     string
	waitsFor   activitytask.Wait // what a requeued activity waits for; the zero value means Redis
	beforeCode bool              // matches only before the user's code starts; later, the error counts as the user's own
}

// isOfRedis reports whether the fault is that Redis is unavailable, or denies access.
func (f *fault) isOfRedis() bool {
	return f.errType == errtype.RedisUnavailable || f.errType == errtype.RedisDenied
}

// faults lists the errors that are not simply failures of the user's code. The first match applies. The order matters,
// because an error that wraps errConfig or errPolicy may also wrap a more specific error.
var faults = []fault{
	{is: redisstate.ErrCorrupt, errType: errtype.ConfigUnusable},
	{is: redisstate.ErrUnavailable, errType: errtype.RedisUnavailable, reaction: requeues, status: notifier.StatusPaused, reason: reasonRedis},
	{is: redisstate.ErrClosed, errType: errtype.RedisUnavailable, reaction: requeues, status: notifier.StatusPaused, reason: reasonRedis},
	{is: redisstate.ErrDenied, errType: errtype.RedisDenied, reaction: requeues, status: notifier.StatusPaused, reason: reasonRedis},
	{is: locking.ErrNotAcquired, errType: errtype.LockContended, reaction: requeues, waitsFor: activitytask.ForTurn,
		status: notifier.StatusWaiting, reason: reasonLock},
	{is: errNoSlot, errType: errtype.WorkerBusy, reaction: requeues, waitsFor: activitytask.ForTurn,
		status: notifier.StatusWaiting, reason: reasonSlot},
	{is: errNotRunning, errType: errtype.WorkerNotRunning, reaction: requeues},
	{is: events.ErrNamespace, errType: errtype.WorkerNotRunning, reaction: requeues},
	{is: errLeaseLost, errType: errtype.LeaseLost, reaction: retries},
	{is: errHoldLost, errType: errtype.LeaseLost},
	{is: errNoKey, errType: errtype.LockKeyUnknown, reaction: retries},
	{is: errPolicy, errType: errtype.PolicyInvalid},
	{is: locking.ErrInvalidResource, errType: errtype.PolicyInvalid, beforeCode: true}, // a lock key function returned an invalid name
	{is: redisstate.ErrNotFound, errType: errtype.ConfigNotFound, reaction: retries, beforeCode: true},
	{is: redisstate.ErrSourceFailed, errType: errtype.ConfigNotFound, reaction: retries, beforeCode: true},
	{is: redisstate.ErrNotEncrypted, errType: errtype.ConfigNotFound, reaction: retries, beforeCode: true},
	{is: redisstate.ErrNewerFormat, errType: errtype.ConfigTooNew, reaction: retries, beforeCode: true},
	{is: redisstate.ErrUnknownKey, errType: errtype.ConfigKeyUnknown, reaction: retries, beforeCode: true},
	{is: redisstate.ErrWrongType, errType: errtype.ConfigUnusable, beforeCode: true},
	{is: redisstate.ErrTooLarge, errType: errtype.ConfigUnusable, beforeCode: true},
	{is: redisstate.ErrInvalidKey, errType: errtype.ConfigUnusable, beforeCode: true},
	{is: errConfig, errType: errtype.ConfigUnusable}, // only this config is affected, so it is no outage
}

// faultOf returns the fault of an error, or nil if the error is the user's own.
func faultOf(c *call, err error) *fault {
	_, isApplicationError := errors.AsType[*temporal.ApplicationError](err)
	if isApplicationError && c.codeStarted { // the code has chosen the error's type and retry behavior itself
		return nil
	}
	i := slices.IndexFunc(faults, func(f fault) bool {
		if f.beforeCode && c.usersCodeStarted() {
			return false
		}
		return errors.Is(err, f.is)
	})
	if i < 0 {
		return nil
	}
	f := &faults[i]
	// Only a busy lock honors NonRetryableErrorTypes. The Go type of an outage is named Error, which a policy may list in
	// order to match *url.Error.
	if f.errType == errtype.LockContended && c.usersCodeStarted() && c.isListedAsNonRetryable(err) {
		return nil
	}
	outagesAreFailures := c.policy.Pause == callheader.Off || !c.worker.options.Pause.Retry
	if outagesAreFailures && f.reaction == requeues && f.waitsFor == activitytask.ForRedis {
		return nil
	}
	return f
}

// configFailureOf returns the label of Metrics.ActivityConfigFailures for the error of an attempt, or "" if it has not
// failed for lack of a config. That includes a config that the user's code has read. f is the error's fault, or nil.
func configFailureOf(f *fault, err error) (reason string) {
	if err == nil {
		return ""
	}
	missing, isMissing := errors.AsType[*redisstate.MissingError](err)
	switch {
	case errors.Is(err, redisstate.ErrSourceMismatch):
		return telemetry.ConfigMismatch
	case isMissing && missing.Family == "config", f != nil && f.errType == errtype.ConfigNotFound, errtype.Is(err, errtype.ConfigNotFound):
		return telemetry.ConfigNotFound
	}
	return ""
}
