package redisdial

import (
	"context"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/compozy/temporal-redis/internal/connection/redislog"
)

// Separate returns a client for the same servers with connections of its own, which does not repeat commands
// and logs nothing. change adjusts the options for each server. Separate returns nil if client is neither a
// *redis.Client nor a *redis.ClusterClient.
func Separate(client redis.UniversalClient, change func(*redis.Options)) redis.UniversalClient {
	separated := func(o redis.Options) *redis.Options {
		o.MaxRetries = -1
		o.DialerRetries = 1
		o.ContextTimeoutEnabled = true
		o.PipelinePoolSize = -1
		o.MinIdleConns, o.MaxActiveConns = 0, 0
		// These belong to the original client.
		o.Limiter, o.PushNotificationProcessor, o.ClientSideCache, o.ClientSideCacheConfig = nil, nil, nil, nil
		o.MaintNotificationsConfig = &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}
		change(&o)
		return &o
	}
	switch client := client.(type) {
	case *redis.Client:
		return quiet(NewClient(separated(*client.Options())))
	case *redis.ClusterClient:
		o := *client.Options()
		newClient := o.NewClient
		o.MaxRedirects = -1
		o.NewClient = func(node *redis.Options) *redis.Client { return quiet(newClient(separated(*node))) }
		return quiet(redis.NewClusterClient(&o))
	}
	return nil
}

// quiet keeps go-redis from logging the faults of a client. Its commands return them.
func quiet[C interface{ AddHook(redis.Hook) }](client C) C {
	client.AddHook(quietHook{})
	return client
}

type quietHook struct{}

func (quietHook) DialHook(next redis.DialHook) redis.DialHook { return deferError(next) }

func (quietHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error { return next(redislog.NewContext(ctx, nil), cmd) }
}

func (quietHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error { return next(redislog.NewContext(ctx, nil), cmds) }
}
