package redistest

import (
	"context"
	"errors"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
)

// Shard returns an entry of CLUSTER SHARDS for a master without replicas. Its address is host:1, and its health "online"
// or "fail".
func Shard(host, health string, slots ...redis.SlotRange) redis.ClusterShard {
	return redis.ClusterShard{Slots: slots, Nodes: []redis.Node{{ID: host, Endpoint: host, Port: 1, Role: "master", Health: health}}}
}

// ClientOfShards returns a Cluster client that opens no connection. CLUSTER SHARDS returns the result of shards, and all
// other commands fail.
func ClientOfShards(tb testing.TB, shards func() []redis.ClusterShard) *redis.ClusterClient {
	tb.Helper()
	cluster := redis.NewClusterClient(&redis.ClusterOptions{
		Addrs:                    []string{"seed:1"},
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
	tb.Cleanup(func() { _ = cluster.Close() })
	cluster.OnNewNode(func(node *redis.Client) {
		node.AddHook(OnCommand(func(_ context.Context, cmd redis.Cmder, _ redis.ProcessHook) error {
			reply, isShards := cmd.(*redis.ClusterShardsCmd)
			if !isShards {
				return errors.ErrUnsupported
			}
			reply.SetVal(shards())
			return nil
		}))
	})
	return cluster
}
