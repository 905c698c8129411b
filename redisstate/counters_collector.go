package redisstate

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/compozy/temporal-redis/internal/telemetry"
)

// Collector exports the counters and gauges, read from Redis at each scrape:
//
//	redis_shared_total{namespace,name}
//	redis_shared_value{namespace,name}
//	redis_shared_snapshot_timestamp_seconds{namespace}
//
// The timestamp is the Unix time at which they were read. A scrape waits for Redis for at most a
// second, and exports nothing if Redis does not respond. It exports up to MaxCounters names of each
// kind, the first ones in alphabetical order.
//
// All processes share the numbers. So register the collector in one process, or query the maximum
// over instances, not the sum. Prometheus treats a counter that decreased after an expiry, a flush
// or a failover as a reset.
func (c *Counters) Collector() prometheus.Collector {
	return countersCollector{Shared: telemetry.NewShared(c.space.Namespace()), counters: c}
}

type countersCollector struct {
	telemetry.Shared
	counters *Counters
}

// Collect implements prometheus.Collector.
func (c countersCollector) Collect(to chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	now, err := c.counters.Snapshot(telemetry.OfPlugin(ctx))
	if err != nil && !errors.Is(err, ErrCorrupt) { // with ErrCorrupt, the snapshot has the other numbers
		return
	}
	for _, name := range firstNames(now.Counters) {
		to <- prometheus.MustNewConstMetric(c.Counter, prometheus.CounterValue, float64(now.Counters[name]), name)
	}
	for _, name := range firstNames(now.Gauges) {
		to <- prometheus.MustNewConstMetric(c.Gauge, prometheus.GaugeValue, now.Gauges[name], name)
	}
	to <- prometheus.MustNewConstMetric(c.Timestamp, prometheus.GaugeValue, float64(time.Now().Unix()))
}

func firstNames[N any](of map[string]N) []string {
	names := slices.Sorted(maps.Keys(of))
	return names[:min(len(names), MaxCounters)]
}
