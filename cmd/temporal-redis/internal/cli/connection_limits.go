package cli

import (
	"context"
	"log/slog"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
	"github.com/compozy/temporal-redis/worker"
)

// LimitsOf returns a function that lists the limits, for watch and serve, and a function that closes its
// connections. If the permits are on separate lock masters, it creates a second plugin for them, so that workflows
// can be shown even if the lock masters are unavailable.
func (c Connection) LimitsOf(ctx context.Context, plugin *worker.Plugin, env Lookup, log *slog.Logger) (ListFunc, func(), error) {
	if masters, _ := env(LockURLsVariable); masters == "" || c.URL != "" {
		return plugin.Limits, func() {}, nil
	}
	c.ReadsLocks = true
	withLocks, err := c.NewPlugin(env, log)
	if err != nil {
		return nil, nil, err
	}
	return withLocks.Limits, func() { _ = withLocks.Close(context.WithoutCancel(ctx)) }, nil
}

// ListFunc lists the limits, like Plugin.Limits.
type ListFunc = func(context.Context) ([]worker.LimitStatus, error)

// ReadLimitReports reads the state of limits, and the waiters that workers have reported for locks, from the main
// Redis. Unlike Plugin.Limits, it needs no lock master.
func ReadLimitReports(ctx context.Context, plugin *worker.Plugin, only ...limits.ID) ([]limitadmin.Status, error) {
	redisClient, space, err := RedisAndKeys(ctx, plugin)
	if err != nil {
		return nil, err
	}
	return limitadmin.NewAdmin(redisClient, space).List(ctx, only...)
}

// RedisAndKeys returns the client of the plugin's main Redis, and the names of its keys.
func RedisAndKeys(ctx context.Context, plugin *worker.Plugin) (redis.UniversalClient, keys.Space, error) {
	redisClient, options, err := plugin.Redis(ctx)
	if err != nil {
		return nil, keys.Space{}, err
	}
	space, err := keys.NewSpace(options.Namespace, "")
	return redisClient, space, err
}

// IDsOf returns the ids of the queue limit, the named limit and the lock that have this name.
func IDsOf(name string) []limits.ID {
	return []limits.ID{{Kind: limits.Queue, Name: name}, {Kind: limits.Named, Name: name}, {Kind: limits.Lock, Name: name}}
}
