package activities

import (
	"context"
	"reflect"
	"slices"
	"sync"

	"go.temporal.io/sdk/activity"

	"github.com/compozy/temporal-redis/internal/bridge/configctx"
	"github.com/compozy/temporal-redis/redisstate"
)

// Config returns the config of the running activity, decoded into T. The value belongs to the attempt, like an
// argument: it is decoded once, and further calls with the same T return the same pointer. Config does no I/O.
// Errors: [ErrNoConfig], [ErrNoPlugin], and one that wraps [redisstate.ErrCorrupt] if the content does not fit T.
func Config[T any](ctx context.Context) (*T, error) {
	config, err := configOf(ctx, "config")
	if err != nil {
		return nil, err
	}
	decoded := ctx.Value(configctx.Decoded{}).(*sync.Map) //nolint:errcheck // a context with a config has it
	v, ok := decoded.Load(reflect.TypeFor[T]())
	if !ok {
		own, err := redisstate.Decode[T](config)
		if err != nil {
			return nil, err
		}
		v, _ = decoded.LoadOrStore(reflect.TypeFor[T](), own) // another goroutine of the attempt may have been faster
	}
	return v.(*T), nil //nolint:errcheck // the key is the type
}

func configOf(ctx context.Context, op string) (redisstate.Config, error) {
	if config, ok := redisstate.FromContext(ctx); ok {
		return config, nil
	}
	return redisstate.Config{}, missingFromCall(ctx, op, ErrNoConfig,
		"a standalone activity has no config; pass it the Ref as an argument, and read the config from activities.Store")
}

// Ref returns the ref of the running activity's config. Errors: [ErrNoConfig],
// [ErrNoPlugin].
func Ref(ctx context.Context) (redisstate.Ref, error) {
	config, err := configOf(ctx, "ref")
	return config.Ref, err
}

// Store returns the worker's config store. Errors: [ErrNoPlugin].
func Store(ctx context.Context) (redisstate.ConfigStore, error) {
	store, ok := redisstate.StoreFromContext(ctx)
	if !ok {
		return nil, misuse("store", ErrNoPlugin)
	}
	return store, nil
}

// SaveConfigs saves configs and returns their refs in the order of the entries. Entries without a Workflow belong
// to the activity's own workflow. Saving the same content again, as a retried activity does, returns the same
// refs. Errors: [ErrNoPlugin], and the errors of [redisstate.ConfigStore.Set], which the activity may return as
// they are.
func SaveConfigs(ctx context.Context, entries ...redisstate.Entry) ([]redisstate.Ref, error) {
	store, err := Store(ctx)
	if err != nil {
		return nil, err
	}
	own := slices.Clone(entries)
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
