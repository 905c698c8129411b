package redisstate

import (
	"context"
	"net"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/redisurl"
	"github.com/compozy/temporal-redis/internal/connection/slotmap"
)

type dialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// behindSentinels is the placeholder that redis.NewFailoverClient uses as the address of a client, whose real address
// comes from the sentinels.
const behindSentinels = "FailoverClient"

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

// rejectReplicaReads returns an error for a client that may read from a replica.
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
	return slotmap.ForEachMaster(ctx, cluster, func(ctx context.Context, master *redis.Client) error { return do(ctx, master) })
}
