//go:build integration && nightly

package redisstate_test

import (
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
)

// A worker has two connections. The test is not parallel, because their handshakes need the whole machine.
func TestThreeHundredWorkersReconnectWithTLS(t *testing.T) {
	server := redistest.Start(t, redistest.WithTLS())
	fleet := make([]*redisstate.Conn, 600)
	for i := range fleet {
		conn, err := redisstate.Connect(t.Context(), redisstate.Options{
			URL: server.URL(), TLS: trusting(server.Certificates()),
			Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry(),
		})
		must(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		must(t, conn.Check(t.Context()))
		conn.Health().Start()
		fleet[i] = conn
	}
	awaitAll := func(want redisstate.HealthState) time.Duration {
		began := time.Now()
		for slices.ContainsFunc(fleet, func(c *redisstate.Conn) bool { return c.Health().Status().State != want }) {
			if time.Since(began) > 3*time.Minute {
				t.Fatalf("not all connections are %v after 3 minutes", want)
			}
			<-time.After(20 * time.Millisecond)
		}
		return time.Since(began)
	}
	awaitAll(redisstate.HealthUp)

	must(t, server.Pause())
	awaitAll(redisstate.HealthDown)
	must(t, server.Resume())
	t.Logf("all connections were up %v after a hang", awaitAll(redisstate.HealthUp))
}
