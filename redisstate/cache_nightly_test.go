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
