//go:build integration && nightly

package main

import (
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestMigrate_needs_room_on_each_master_of_a_Cluster(t *testing.T) {
	t.Parallel()
	dir := writeLarge(t)
	cluster := redistest.StartCluster(t, redistest.WithConfig("maxmemory", "100mb"))
	redis := testRedis{t: t, url: cluster.URL()}
	small := cluster.Nodes()[1]
	must(t, small.Client(t).ConfigSet(t.Context(), "maxmemory", "4mb").Err())
	got := redis.migrate(dir)
	got.wantCode(exitFailed)
	got.wantStderr("needed on " + small.Addr())

	must(t, small.Client(t).ConfigSet(t.Context(), "maxmemory", "8mb").Err()) // enough for its third only
	redis.migrate("--verify", dir).wantCode(exitOK)
}
