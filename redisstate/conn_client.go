package redisstate

import (
	"context"
	"crypto/tls"
	"net"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/connection/redisurl"
)

type dialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// behindSentinels is the address of a client that has no fixed one, as redis.NewFailoverClient sets it.
const behindSentinels = "FailoverClient"

// newClient creates the client for t without connecting.
func (o Options) newClient(t redisurl.Target, dial dialFunc, tlsConfig func() *tls.Config) redis.UniversalClient {
	universal := o.clientOptions(t, dial)
	if tlsConfig != nil {
		universal.TLSConfig = tlsConfig() // for programs that read the client's options; dial does not use it
	}
	if t.Kind == redisurl.Cluster {
		cluster := universal.Cluster()
		// A redirect reloads the slots immediately, but a dead master sends no redirects.
		cluster.ClusterStateReloadInterval = 5 * time.Second
		cluster.NewClient = redisdial.NewClient
		return redis.NewClusterClient(cluster)
	}
	simple := universal.Simple()
	switch t.Kind {
	case redisurl.UnixSocket:
		simple.Network = "unix"
	case redisurl.Sentinel:
		simple.Addr = behindSentinels
	}
	return redisdial.NewClient(simple)
}

// clientOptions sets every option explicitly, since go-redis changes its defaults between releases.
func (o Options) clientOptions(t redisurl.Target, dial dialFunc) *redis.UniversalOptions {
	return &redis.UniversalOptions{
		Addrs:      t.Addrs,
		DB:         t.DB,
		ClientName: o.ClientName,
		Protocol:   3,
		Username:   o.Username,
		Password:   o.Password,
		Dialer:     dial,

		MaxRetries:      max(o.MaxRetries, -1), // go-redis takes only -1 for none
		MinRetryBackoff: 8 * time.Millisecond,
		MaxRetryBackoff: 128 * time.Millisecond,
		// One dial per attempt; MaxRetries sets the number of attempts.
		DialerRetries:         1,
		DialTimeout:           o.DialTimeout,
		ReadTimeout:           o.ReadTimeout,
		WriteTimeout:          o.WriteTimeout,
		ContextTimeoutEnabled: true,
		PoolSize:              o.PoolSize,
		PipelinePoolSize:      -1, // no second pool for pipelines in addition to PoolSize
		ReadBufferSize:        32 << 10,
		WriteBufferSize:       32 << 10,
		PoolTimeout:           o.PoolTimeout,
		MinIdleConns:          o.MinIdleConns,
		ConnMaxIdleTime:       o.IdleTimeout,
		FailingTimeoutSeconds: 5,

		// On Cluster, how many times an attempt follows MOVED and ASK or waits after TRYAGAIN.
		MaxRedirects: 5,
		// Reads go to the masters: a replica lags, so it may lack a config that was just
		// saved.
		ReadOnly: false, RouteByLatency: false, RouteRandomly: false,

		DisableIdentity: true, // CLIENT SETINFO is newer than Redis 7.0
		// Only Redis Enterprise has these notifications; others reject the command.
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	}
}

// kindOf returns the kind of deployment that the application's client is configured for.
func kindOf(client redis.UniversalClient) redisurl.Kind {
	switch client := client.(type) {
	case *redis.ClusterClient:
		return redisurl.Cluster
	case *redis.Client:
		if client.Options().Addr == behindSentinels {
			return redisurl.Sentinel
		}
		if client.Options().Network == "unix" {
			return redisurl.UnixSocket
		}
	}
	return redisurl.Standalone
}

// rejectRing returns an error for a redis.Ring. The error names the constructor.
func rejectRing(constructor string, client redis.UniversalClient) error {
	if _, isRing := client.(*redis.Ring); !isRing {
		return nil
	}
	return invalid("the client given to %s is a redis.Ring, whose servers do not know of each other; "+
		"use a Client or a ClusterClient", constructor)
}

// rejectReplicaReads does the same for a client that may read from a replica.
func rejectReplicaReads(constructor string, client redis.UniversalClient) error {
	if !readsReplicas(client) {
		return nil
	}
	return invalid("the client given to %s reads from replicas, which lag behind their masters; "+
		"pass one without ReadOnly, RouteByLatency and RouteRandomly", constructor)
}

func readsReplicas(client redis.UniversalClient) bool {
	cluster, ok := client.(*redis.ClusterClient)
	if !ok {
		return false
	}
	o := cluster.Options()
	return o.ReadOnly || o.RouteByLatency || o.RouteRandomly
}

// eachMaster calls do for each server that accepts writes, concurrently.
func eachMaster(ctx context.Context, client redis.UniversalClient, do func(context.Context, redis.UniversalClient) error) error {
	cluster, ok := client.(*redis.ClusterClient)
	if !ok {
		return do(ctx, client)
	}
	return cluster.ForEachMaster(ctx, func(ctx context.Context, master *redis.Client) error { return do(ctx, master) })
}
