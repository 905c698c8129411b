package activities

import (
	"context"
	"errors"
	"fmt"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/temporal"

	"github.com/compozy/temporal-redis/redisstate"
)

// Errors of this package, for errors.Is. They indicate programming errors, and are wrapped in non-retryable
// ApplicationErrors of type PluginMisuse.
var (
	// ErrNoPlugin means that the context does not belong to an activity on a worker with the plugin.
	ErrNoPlugin = errors.New("no Redis plugin in this context; " +
		"call it with an activity's context, and add the plugin of temporalredis.NewPlugin to the worker's client")
	// ErrNoConfig means that the activity was scheduled without a config.
	ErrNoConfig = errors.New("the activity was scheduled without a config; " +
		"use temporalredis.WithConfig in the workflow, and add the plugin to the worker that runs the workflow")
	// ErrNoLease means that the activity holds no lock, and so has no fencing token. A permit of a limit does not count.
	ErrNoLease = errors.New("the activity holds no lock, and limits give no fencing token; " +
		"schedule it with temporalredis.WithLock, inside RunLocked, or with the policy interceptors.Critical")
	// ErrNoLimit means that the activity does not run under a limit to which Spend or Backoff could apply.
	ErrNoLimit = errors.New("the activity runs under no limit")
)

// PluginMisuse is the type of ApplicationErrors that indicate programming errors. They are not retryable.
const PluginMisuse = "PluginMisuse"

// misuse wraps err in a non-retryable error, which activities may return unchanged. The message includes the text of
// err, because status events show only an error's message and not its cause.
func misuse(op string, err error) error {
	// The cause is wrapped in an unnamed struct type. For a named type, the SDK would print the type's name and describe
	// the cause as retryable.
	cause := struct{ briefError }{briefError{err}}
	return temporal.NewNonRetryableApplicationError(fmt.Sprintf("activities: %s: %v", op, err), PluginMisuse, cause)
}

// briefError matches err in errors.Is, but has a short fixed text. The SDK prints each cause after the message, so the
// text of err would otherwise appear twice.
type briefError struct{ err error }

func (briefError) Error() string { return "a programming error" }

func (c briefError) Is(target error) bool { return errors.Is(c.err, target) }

// missing returns the error for a context that lacks a value that op needs. That is ErrNoPlugin if the worker has no
// plugin, and otherwise err.
func missing(ctx context.Context, op string, err error) error {
	if _, ok := redisstate.StoreFromContext(ctx); !ok {
		return misuse(op, ErrNoPlugin)
	}
	return misuse(op, err)
}

// missingFromCall is like missing, for a value that a workflow usually gives to its activities. A standalone activity
// has no workflow, so its error gets the text ifStandalone, which names another remedy.
func missingFromCall(ctx context.Context, op string, err error, ifStandalone string) error {
	if activity.IsActivity(ctx) && activity.GetInfo(ctx).WorkflowExecution.ID == "" {
		err = rewordedError{usual: err, text: ifStandalone}
	}
	return missing(ctx, op, err)
}

// rewordedError replaces the text of an error.
type rewordedError struct {
	usual error
	text  string
}

func (e rewordedError) Error() string { return e.text }

func (e rewordedError) Unwrap() error { return e.usual }
