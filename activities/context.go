package activities

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"go.opentelemetry.io/otel/propagation"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/temporal"

	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
)

// Errors of this package, for errors.Is. They are mistakes in the program, and are wrapped in
// non-retryable ApplicationErrors of type PluginMisuse.
var (
	// ErrNoPlugin says that the context is not that of an activity on a worker with the plugin.
	ErrNoPlugin = errors.New("no Redis plugin in this context; call it with an activity's context, and put worker.NewPlugin on the worker or its client")
	// ErrNoConfig says that the activity was scheduled without a config.
	ErrNoConfig = errors.New("the activity was scheduled without a config; " +
		"use interceptors.WithConfig in the workflow, and give the plugin to the worker that runs the workflow")
	// ErrNoLease says that the activity holds no lease.
	ErrNoLease = errors.New("the activity holds no lease; schedule it with interceptors.WithLock, or with the policy interceptors.Critical")
)

// Config returns the config of the running activity, decoded into T. Activities share the decoded
// value, so do not change it. It does no I/O. Errors: ErrNoConfig, ErrNoPlugin, and one that
// wraps redisstate.ErrCorrupt if the content does not fit T.
func Config[T any](ctx context.Context) (*T, error) {
	config, err := configOf(ctx, "config")
	if err != nil {
		return nil, err
	}
	return redisstate.Decode[T](config)
}

func configOf(ctx context.Context, op string) (redisstate.Config, error) {
	if config, ok := redisstate.FromContext(ctx); ok {
		return config, nil
	}
	return redisstate.Config{}, missing(ctx, op, ErrNoConfig)
}

// PluginMisuse is the type of ApplicationErrors about mistakes in the program. They are not
// retryable.
const PluginMisuse = "PluginMisuse"

// misuse returns a non-retryable error, which activities may return unchanged.
func misuse(op string, err error) error {
	return temporal.NewNonRetryableApplicationError(fmt.Sprintf("activities: %s: %v", op, err), PluginMisuse, err)
}

// missing returns the error for a context without what op needs: err, or ErrNoPlugin.
func missing(ctx context.Context, op string, err error) error {
	if _, ok := redisstate.StoreFromContext(ctx); !ok {
		return misuse(op, ErrNoPlugin)
	}
	return misuse(op, err)
}

// Ref returns the ref of the running activity's config. Errors: ErrNoConfig,
// ErrNoPlugin.
func Ref(ctx context.Context) (redisstate.Ref, error) {
	config, err := configOf(ctx, "ref")
	return config.Ref, err
}

// Store returns the worker's config store. Errors: ErrNoPlugin.
func Store(ctx context.Context) (redisstate.ConfigStore, error) {
	store, ok := redisstate.StoreFromContext(ctx)
	if !ok {
		return nil, misuse("store", ErrNoPlugin)
	}
	return store, nil
}

// SaveConfigs saves configs and returns their refs in the order of the entries. Entries without a
// Workflow belong to the activity's own workflow. Saving the same content again, as a retried
// activity does, returns the same refs. Errors: ErrNoPlugin, and those of
// redisstate.ConfigStore.Set, which the activity may return as they are.
func SaveConfigs(ctx context.Context, entries ...redisstate.Entry) ([]redisstate.Ref, error) {
	store, err := Store(ctx)
	if err != nil {
		return nil, err
	}
	own := make([]redisstate.Entry, len(entries))
	copy(own, entries)
	if activity.IsActivity(ctx) {
		workflowID := activity.GetInfo(ctx).WorkflowExecution.ID
		for i := range own {
			if own[i].Workflow == "" {
				own[i].Workflow = workflowID
			}
		}
	}
	return store.Set(ctx, own...)
}

// Fence returns the fence of the running activity's first lock: that of its policy, else that of its
// first interceptors.WithLock. A place of a limit does not count. Store it with every write to a
// database, and refuse writes with a lower fence than the stored one. It rises with each lock of
// the resource, with gaps, and needs 64 bits (BIGINT). Errors: ErrNoLease, ErrNoPlugin.
func Fence(ctx context.Context) (uint64, error) {
	if lease, ok := locking.FromContext(ctx); ok && lease.Place() == 0 {
		return lease.Fence(), nil
	}
	return 0, missing(ctx, "fence", ErrNoLease)
}

// Done is the progress of an activity, to pass to Progress. `temporal-redis watch` and the page in
// the browser show it.
type Done struct {
	// Done of Total units of work are done; Total is 0 if it is unknown.
	Done  int64 `json:"done"`
	Total int64 `json:"total,omitempty"`
	// Message is a line of text for people.
	Message string `json:"message,omitempty"`
}

// Progress publishes data, for example a Done, as JSON in a progress event of the running
// activity. Of several calls within 100 ms only the last is published. It does not wait for Redis
// and does not fail during an outage. Errors: ErrNoPlugin, notifier.ErrInvalidEvent (for example
// if data is too large), and those of encoding/json.
func Progress(ctx context.Context, data any) error {
	publisher, ok := notifier.FromContext(ctx)
	if !ok || !activity.IsActivity(ctx) {
		return misuse("progress", ErrNoPlugin)
	}
	body, err := json.Marshal(data)
	if err != nil {
		return fmt.Errorf("activities: progress: encode data: %w", err)
	}
	call, _ := notifier.CallFromContext(ctx)
	info := activity.GetInfo(ctx)
	var try int32
	if info.Attempt != call.Attempt { // attempts were given back
		try = info.Attempt
	}
	carrier := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, carrier)
	return publisher.Publish(notifier.Event{
		Kind:         notifier.KindProgress,
		WorkflowID:   call.WorkflowID,
		RunID:        info.WorkflowExecution.RunID,
		TaskID:       call.TaskID,
		Call:         call.Call,
		Try:          try,
		ActivityID:   info.ActivityID,
		ActivityType: info.ActivityType.Name,
		Attempt:      cmp.Or(call.Attempt, info.Attempt),
		Status:       notifier.StatusRunning,
		Traceparent:  carrier["traceparent"],
		Data:         body,
	})
}
