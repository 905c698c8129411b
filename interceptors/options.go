package interceptors

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"

	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
)

// Resources are what the interceptors work with. A Host provides them, and they can be used until
// their release function is called.
type Resources struct {
	Store     redisstate.ConfigStore
	Sessions  Sessions // nil: activities get no session
	Locks     locking.LockManager
	Publisher notifier.Publisher
	// TemporalNamespace is the one in the names of the keys; "" if the program has set the names itself.
	TemporalNamespace string
	// Health reports whether the Redis of the configs is available, LockHealth whether a majority
	// of the lock masters is, too. nil: unknown; each attempt finds out for itself.
	Health, LockHealth Availability
	// Deprecated: GatedFor is not used.
	GatedFor func(taskQueue string, since time.Time) time.Duration
	// Temporal is asked how workflows ended. nil: there is no server, or the plugin is not on the
	// client; then the final status is what the worker's code returned.
	Temporal workflowservice.WorkflowServiceClient
}

// Sessions opens the session of an execution without I/O.
type Sessions interface {
	Open(executionID string) (*redisstate.Session, error)
}

// Host owns the resources; package worker implements it.
type Host interface {
	// Enter counts one running activity and returns the resources, which stay open until release
	// is called. It does no network I/O.
	Enter() (res Resources, release func(), err error)
	// Publisher returns the publisher for workflow and client code, or nil if there is none (in
	// replays). It does not block.
	Publisher() notifier.Publisher
}

// ErrInvalidOptions is wrapped by the errors of NewWorker, NewClient and Options.Validate.
var ErrInvalidOptions = errors.New("invalid options")

// Options are the settings of the interceptors. The zero value works.
type Options struct {
	// DefaultPolicy applies to activity types without a policy of their own.
	// Defaults to the built-in policy (see Policy).
	DefaultPolicy Policy
	// Policies are the policies by activity type. Defaults to none.
	Policies map[string]Policy
	// LockWait is how long an attempt waits for its locks before the worker gives it back with the
	// retryable error LockContended, which does not count. A negative value means that it does not wait.
	// Defaults to 1 min.
	LockWait time.Duration
	// LockKey names the resource that a critical activity locks. Defaults to the Temporal
	// namespace and the workflow id, without the run id: after a reset, activities of both runs
	// must share the lock. Standalone activities have no workflow and need a function.
	LockKey func(activity.Info) (string, error)
	// LockKeys are further functions, by the names that policies use (Policy.LockKey). Each
	// returns one or more resources, which are all locked, in the order of their names. Defaults
	// to none.
	LockKeys map[string]func(activity.Info) ([]string, error)
	// WorkflowID maps Temporal's workflow id to the id under which events are
	// published. Defaults to the workflow id itself. It must be deterministic.
	WorkflowID func(temporalWorkflowID string) string
	// RetryDelay is the mean of the random delay (half to one and a half times) after an attempt that is
	// given back without having waited for that long. It grows with the attempts to 5 times this
	// value. Defaults to 1 s; at least 10 ms.
	RetryDelay time.Duration
	// Pause controls how activities wait while Redis is away. Defaults to all steps on.
	Pause Pause
	// Deprecated: GatedTaskQueues has no effect. Attempts that wait take no slot.
	GatedTaskQueues []string
	// PanicsFail says that the worker fails workflows that panic (WorkflowPanicPolicy:
	// FailWorkflow). Defaults to false.
	PanicsFail bool
	// Logger receives errors that cannot be returned. Defaults to slog.Default().
	Logger *slog.Logger
	// Registerer registers the metrics. Defaults to prometheus.DefaultRegisterer.
	Registerer prometheus.Registerer
}

// Defaults of Options.
const (
	DefaultLockWait   = time.Minute
	DefaultRetryDelay = time.Second
)

func (o Options) withDefaults() Options {
	o.LockWait = max(cmp.Or(o.LockWait, DefaultLockWait), 0)
	if o.LockKey == nil {
		o.LockKey = workflowLockKey
	}
	if o.WorkflowID == nil {
		o.WorkflowID = func(id string) string { return id }
	}
	o.RetryDelay = cmp.Or(o.RetryDelay, DefaultRetryDelay)
	o.Pause = o.Pause.withDefaults()
	o.Policies = maps.Clone(o.Policies)
	o.Logger = cmp.Or(o.Logger, slog.Default())
	return o
}

func (o Options) validate() error {
	errs := []error{o.Pause.validate()}
	if o.RetryDelay < 10*time.Millisecond {
		errs = append(errs, fmt.Errorf("interceptors: RetryDelay is %v; use 10 ms or more, or 0 for %v", o.RetryDelay, DefaultRetryDelay))
	}
	check := func(name string, p Policy) {
		errs = append(errs, p.validate(name))
		if p.LockKey != "" && o.LockKeys[p.LockKey] == nil {
			errs = append(errs, fmt.Errorf("interceptors: policy of %s: LockKey is %q; LockKeys has %q",
				name, p.LockKey, slices.Sorted(maps.Keys(o.LockKeys))))
		}
	}
	check("the default", o.DefaultPolicy)
	for _, activityType := range slices.Sorted(maps.Keys(o.Policies)) {
		if activityType == "" {
			errs = append(errs, errors.New("interceptors: Policies has an empty activity type; name the type or set DefaultPolicy"))
		}
		check(fmt.Sprintf("activity type %q", activityType), o.Policies[activityType])
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalidOptions, err)
	}
	return nil
}

func needsHost(host Host) error {
	if host == nil {
		return fmt.Errorf("interceptors: %w: a Host is needed; package worker has one", ErrInvalidOptions)
	}
	return nil
}

// Validate checks the options without any I/O.
func (o Options) Validate() error { return o.withDefaults().validate() }
