package redisdial

import (
	"context"
	"slices"
	"strconv"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/redislog"
)

// Separate returns a new client that has its own connections to the same servers as client. The new client does not
// retry commands, and logs nothing. change adjusts the options for each server. Separate returns nil if client is
// neither a *redis.Client nor a *redis.ClusterClient.
//
// On a Cluster, the new client starts from the masters that client knows now, because the nodes in the URL may be gone. It
// learns of later changes only while it is used. So replace it when SeedsOf changes, or use PerServer.
func Separate(client redis.UniversalClient, change func(*redis.Options)) redis.UniversalClient {
	switch client := client.(type) {
	case *redis.Client:
		o := separateOptions(*client.Options())
		change(o)
		return quiet(NewClient(o))
	case *redis.ClusterClient:
		cluster := *client.Options()
		cluster.MaxRedirects = none
		cluster.Addrs = SeedsOf(client)
		newNodeClient := cluster.NewClient
		cluster.NewClient = func(node *redis.Options) *redis.Client {
			o := separateOptions(*node)
			change(o)
			return quiet(newNodeClient(o))
		}
		return quiet(redis.NewClusterClient(&cluster))
	}
	return nil
}

// SeparateServer is like Separate for one server of main. On a Cluster, it uses the NewClient function of main, whose
// hooks may be the only way to reach a node.
func SeparateServer(main redis.UniversalClient, server *redis.Client, change func(*redis.Options)) redis.UniversalClient {
	cluster, isCluster := main.(*redis.ClusterClient)
	if !isCluster {
		return Separate(server, change)
	}
	o := separateOptions(*server.Options())
	o.Dialer = cluster.Options().Dialer // NewClient may have wrapped the server's dialer, and would wrap it again
	change(o)
	return quiet(cluster.Options().NewClient(o))
}

// seedKeys is the number of keys whose masters a new Cluster client starts from. One master that responds is enough.
const seedKeys = 16

// SeedsOf returns the addresses of some masters in a client's slot map, or the configured addresses if it has no slot map
// yet. It does not wait for Redis, as ForEachMaster would.
//
// If all of these masters hang, a new client finds their replacements only after the given client has. The configured
// addresses could be quicker then, but they may also lead to another Cluster than the given client uses.
func SeedsOf(client *redis.ClusterClient) (addrs []string) {
	ctx, cancel := context.WithCancel(context.Background())
	cancel() // so that a client without a slot map does not load one
	for key := range seedKeys {
		master, err := client.MasterForKey(ctx, strconv.Itoa(key))
		if err != nil {
			return slices.Clone(client.Options().Addrs)
		}
		addrs = append(addrs, master.Options().Addr)
	}
	slices.Sort(addrs)
	return slices.Compact(addrs)
}

// none is the value that disables a go-redis option. 0 would select the option's default.
const none = -1

func separateOptions(o redis.Options) *redis.Options {
	o.MaxRetries = none
	o.DialerRetries = 1 // the number includes the first dial, so there is no retry
	o.ContextTimeoutEnabled = true
	o.PipelinePoolSize = none
	o.MinIdleConns = 0
	o.MaxActiveConns = 0

	// The new client must not share these objects with the original client.
	o.Limiter = nil
	o.PushNotificationProcessor = nil
	o.ClientSideCache = nil
	o.ClientSideCacheConfig = nil
	o.MaintNotificationsConfig = NoMaintenance()
	return &o
}

// quiet keeps go-redis from logging a client's errors. Its commands return them.
func quiet[C interface{ AddHook(redis.Hook) }](client C) C {
	client.AddHook(quietHook{})
	return client
}

type quietHook struct{}

func (quietHook) DialHook(next redis.DialHook) redis.DialHook { return deferError(next) }

func (quietHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error { return next(redislog.Discard(ctx), cmd) }
}

func (quietHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error { return next(redislog.Discard(ctx), cmds) }
}
