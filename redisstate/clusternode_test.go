package redisstate

import (
	"context"
	"testing"

	"github.com/redis/go-redis/v9"
)

// If go-redis cannot discover a Cluster, it reports the error of CLUSTER SHARDS.
func TestClusterNode_fails_CLUSTER_SHARDS_with_the_error_of_CLUSTER_SLOTS(t *testing.T) {
	t.Parallel()
	for reply, want := range map[error]error{errLoading: errLoading, nil: noSlotsError{}} {
		send := slotsOnly{}.ProcessHook(func(context.Context, redis.Cmder) error { return reply })
		wantError(t, "CLUSTER SHARDS", send(t.Context(), redis.NewClusterShardsCmd(t.Context(), "cluster", "shards")), want)
	}
}
