//go:build integration && nightly

package redisstate_test

import (
	"strings"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
)

func TestHealth_of_a_Cluster_survives_a_promotion_but_is_down_without_a_slot(t *testing.T) {
	t.Parallel()
	deployment := redistest.StartCluster(t)
	conn, log := watch(t, redisstate.Options{URL: deployment.URL()})
	const slot = 1
	_, promoted, err := deployment.KillMaster(t.Context(), slot)
	must(t, err)
	took := awaitAvailable(t, conn, recovery)
	t.Logf("available %v after the promotion", took)
	took = await(t, conn, redisstate.HealthUp, anyReason, discovery)
	t.Logf("up after another %v", took)
	if text := log.String(); strings.Contains(text, "Redis is unavailable") && !strings.Contains(text, "clusterdown") {
		t.Errorf("got the log %s; want no outage except clusterdown", text)
	}
	promoted.Kill() // its slots have no master now
	untilDown := await(t, conn, redisstate.HealthDown, "clusterdown", discovery)
	promoted.MustRestart(t)
	took = await(t, conn, redisstate.HealthUp, anyReason, discovery)
	t.Logf("down after %v, up after %v", untilDown, took)
}

func TestHealth_of_a_Cluster_is_only_degraded_by_a_silent_master(t *testing.T) {
	t.Parallel()
	// With a shorter timeout the replica can be promoted between two probes, and nobody notices.
	// With full coverage, the whole Cluster would be down during the election.
	deployment := redistest.StartCluster(t,
		redistest.WithConfig("cluster-node-timeout", "4000"), redistest.WithConfig("cluster-require-full-coverage", "no"))
	conn, log := watch(t, redisstate.Options{URL: deployment.URL()})
	master, _, err := deployment.Owner(t.Context(), 1)
	must(t, err)
	must(t, master.Pause())
	await(t, conn, redisstate.HealthDegraded, anyReason, discovery)
	took := await(t, conn, redisstate.HealthUp, anyReason, 3*discovery)
	t.Logf("up after %v, since the replica was promoted", took)
	must(t, master.Resume())
	if text := log.String(); strings.Contains(text, "Redis is unavailable") {
		t.Errorf("got the log %s; want no outage", text)
	}
}

// The restart usually falls between two probes, so that only traffic notices it.
func TestHealth_of_a_Cluster_is_not_up_before_a_restarted_master_accepts_writes(t *testing.T) {
	t.Parallel()
	deployment := redistest.StartCluster(t, redistest.WithConfig("cluster-node-timeout", "15000"))
	conn, _ := watch(t, redisstate.Options{URL: deployment.URL()})
	for _, key := range []string{"a", "b", "c"} { // one on each master
		slot, err := deployment.Slot(t.Context(), key)
		must(t, err)
		master, _, err := deployment.Owner(t.Context(), slot)
		must(t, err)
		master.Kill()
		master.MustRestart(t)
		write := func() error { return conn.Client().Set(t.Context(), key, "", 0).Err() }
		t.Logf("right after the restart: %v", write())
		await(t, conn, redisstate.HealthUp, anyReason, discovery)
		must(t, write())
	}
}

func TestHealth_follows_a_failover_with_Sentinel(t *testing.T) {
	t.Parallel()
	deployment := redistest.StartSentinel(t)
	conn, log := watch(t, redisstate.Options{URL: deployment.URL()})
	stop := traffic(t, conn, 4)
	defer stop()
	if _, err := deployment.Failover(t.Context()); err != nil {
		t.Fatal(err)
	}
	await(t, conn, redisstate.HealthUp, anyReason, discovery)
	t.Logf("planned failover: %s", log)
	if _, _, err := deployment.KillPrimary(t.Context()); err != nil {
		t.Fatal(err)
	}
	// Some sentinels may still name the old primary for a while.
	took := await(t, conn, redisstate.HealthUp, anyReason, discovery)
	t.Logf("up %v after the promotion: %s", took, log)
	awaitLog(log, "Redis is back")
	if text := log.String(); !strings.Contains(text, "Redis is unavailable") || !strings.Contains(text, "Redis is back") {
		t.Errorf("got the log %s; want the outage and its end", text)
	}
}

// awaitAvailable waits until Redis is up or degraded, so that nothing is paused.
func awaitAvailable(t *testing.T, conn *redisstate.Conn, within time.Duration) time.Duration {
	t.Helper()
	began := time.Now()
	for !conn.Health().Available() {
		if time.Since(began) > within {
			t.Fatalf("got %+v after %v; want it available", conn.Health().Status(), within)
		}
		<-time.After(time.Millisecond)
	}
	return time.Since(began)
}
