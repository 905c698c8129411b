//go:build integration && nightly

package redisstate

import (
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestCache_returns_no_state_from_before_a_finished_change_on_Cluster(t *testing.T) {
	t.Parallel()
	cluster := redistest.StartCluster(t)
	historyOf(t, connect(t, Options{URL: cluster.URL()}).Client(), connect(t, Options{URL: cluster.URL()}).Client()).run(fault{})
}

func TestCache_works_while_the_slot_of_a_state_moves(t *testing.T) {
	t.Parallel()
	ctx, cluster, r := t.Context(), redistest.StartCluster(t), newRows("a")
	c := r.newCache(t, connect(t, Options{URL: cluster.URL()}).Client())
	r.wantRead(t, c, read{version: 1, loadsSoFar: 1})
	slot, err := cluster.Slot(ctx, c.space.StateGuard(c.engine.Kind, "a"))
	must(t, err)
	_, err = cluster.BeginMigration(ctx, slot)
	must(t, err)

	r.change(t, c)
	r.change(t, c) // now no server has the keys
	r.wantRead(t, c, read{version: 3, loadsSoFar: 2})
	r.wantRead(t, c, read{version: 3, loadsSoFar: 2})
}
