package activities

import (
	"context"
	"fmt"
	"time"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/bridge/hold"
	"github.com/compozy/temporal-redis/redisstate"
)

// Names of the plugin's activities. They are in the histories of running workflows and never
// change.
const (
	PinConfigsName    = "temporal-redis.PinConfigs"
	DeleteConfigsName = "temporal-redis.DeleteConfigs"
	ExtendConfigsName = "temporal-redis.ExtendConfigs"
)

// Registry is the part of a worker that Register needs.
//
// Programs do not need to name it: workers and test environments implement it.
type Registry interface {
	RegisterActivityWithOptions(a any, options activity.RegisterOptions)
}

// Register registers the plugin's activities on a worker. The plugin calls it. Call it yourself
// in a test environment without the plugin.
func Register(r Registry) {
	// The SDK also registers each Go function's name as an alias, which would hide a program's activity of that name. The
	// prefix prevents that.
	r.RegisterActivityWithOptions(temporalRedisPin, options(PinConfigsName))
	r.RegisterActivityWithOptions(temporalRedisDelete, options(DeleteConfigsName))
	r.RegisterActivityWithOptions(temporalRedisExtend, options(ExtendConfigsName))
	r.RegisterActivityWithOptions(temporalRedisHold, options(hold.AcquireActivity))
	r.RegisterActivityWithOptions(temporalRedisHold, options(hold.ReleaseActivity))
	r.RegisterActivityWithOptions(temporalRedisHold, options(hold.AwaitActivity))
}

// temporalRedisHold is a placeholder that is registered for the activities of RunLocked and RunLimited. The plugin's
// interceptor does the work of those activities itself, so this runs only on a worker without the plugin. The error is
// retryable, since the retry may reach a worker that has the plugin.
func temporalRedisHold(context.Context) error {
	return fmt.Errorf("activities: RunLocked or RunLimited: %w", ErrNoPlugin)
}

func options(name string) activity.RegisterOptions {
	return activity.RegisterOptions{Name: name, DisableAlreadyRegisteredCheck: true}
}

// PinConfigs returns refs to the current content of config ids, in the same order. Call it from workflow code. The
// refs enter history, so every later read returns the same content. It is retried until all configs exist, or until
// the activity options of ctx stop the retries; the start-to-close timeout defaults to one minute.
func PinConfigs(ctx workflow.Context, ids ...string) ([]redisstate.Ref, error) {
	var refs []redisstate.Ref
	err := workflow.ExecuteActivity(withTimeout(ctx), PinConfigsName, ids).Get(ctx, &refs)
	return refs, err
}

// DeleteConfigs deletes the configs with the given ids and returns how many existed. Call it from workflow code.
// Configs expire on their own, so this is only for those that must be removed sooner.
func DeleteConfigs(ctx workflow.Context, ids ...string) (int, error) {
	var n int
	err := workflow.ExecuteActivity(withTimeout(ctx), DeleteConfigsName, ids).Get(ctx, &n)
	return n, err
}

func withTimeout(ctx workflow.Context) workflow.Context {
	o := workflow.GetActivityOptions(ctx)
	if o.StartToCloseTimeout == 0 && o.ScheduleToCloseTimeout == 0 {
		o.StartToCloseTimeout = time.Minute
	}
	return workflow.WithActivityOptions(ctx, o)
}

func temporalRedisPin(ctx context.Context, ids []string) ([]redisstate.Ref, error) {
	store, err := Store(ctx)
	if err != nil {
		return nil, err
	}
	wanted := keysOf(ids)
	found, err := store.GetMany(ctx, wanted...)
	if err != nil {
		return nil, err
	}
	refs := make([]redisstate.Ref, len(ids))
	for i, key := range wanted {
		config, ok := found[key]
		if !ok {
			return nil, &redisstate.MissingError{Op: PinConfigsName, Family: "config", ID: key.ID}
		}
		refs[i] = config.Ref
	}
	return refs, nil
}

func temporalRedisDelete(ctx context.Context, ids []string) (int, error) {
	store, err := Store(ctx)
	if err != nil {
		return 0, err
	}
	return store.Delete(ctx, keysOf(ids)...)
}

func keysOf(ids []string) []redisstate.Key {
	keys := make([]redisstate.Key, len(ids))
	for i, id := range ids {
		keys[i] = redisstate.ID(id)
	}
	return keys
}
