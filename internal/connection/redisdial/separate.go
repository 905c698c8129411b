package redisdial

import (
	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
)

// Separate returns a client for the same servers with connections of its own, which does not repeat commands. It
// changes the options for each server. It returns nil if client is neither a *redis.Client nor a
// *redis.ClusterClient.
func Separate(client redis.UniversalClient, change func(*redis.Options)) redis.UniversalClient {
	separated := func(o redis.Options) *redis.Options {
		o.MaxRetries, o.DialerRetries, o.ContextTimeoutEnabled = -1, 1, true
		o.PipelinePoolSize, o.MinIdleConns, o.MaxActiveConns = -1, 0, 0
		// These belong to the original client.
		o.Limiter, o.PushNotificationProcessor, o.ClientSideCache, o.ClientSideCacheConfig = nil, nil, nil, nil
		o.MaintNotificationsConfig = &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}
		change(&o)
		return &o
	}
	switch client := client.(type) {
	case *redis.Client:
		return NewClient(separated(*client.Options()))
	case *redis.ClusterClient:
		o := *client.Options()
		newClient := o.NewClient
		o.MaxRedirects, o.NewClient = -1, func(node *redis.Options) *redis.Client { return With(newClient(separated(*node))) }
		return redis.NewClusterClient(&o)
	}
	return nil
}
