//go:build integration && nightly

package redisstate_test

import (
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
)

func TestConn_drops_undelivered_requests_behind_sentinels(t *testing.T) {
	sentinels := redistest.StartSentinel(t)
	master, err := sentinels.Primary(t.Context())
	must(t, err)
	wantNoLateWrite(t, redisstate.Options{URL: sentinels.URL()}, master)
}

func TestConn_drops_undelivered_requests_in_a_Cluster(t *testing.T) {
	cluster := redistest.StartCluster(t)
	slot, err := cluster.Slot(t.Context(), lateKey)
	must(t, err)
	master, _, err := cluster.Owner(t.Context(), slot)
	must(t, err)
	wantNoLateWrite(t, redisstate.Options{URL: cluster.URL()}, master)
}
