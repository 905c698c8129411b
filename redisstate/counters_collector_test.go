package redisstate

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/redis/go-redis/v9"
)

func TestCollector_exports_valid_metrics_for_each_namespace(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	client := newClient(t, server)
	server.HSet("one:@counters", "bad", "1e") // written by another program
	registry := prometheus.NewPedanticRegistry()
	for i, namespace := range []string{"one", "two"} {
		c, err := NewCounters(client, Options{Namespace: namespace})
		must(t, err)
		if _, err := c.Incr(t.Context(), "a", int64(i)+1); err != nil {
			t.Fatal(err)
		}
		must(t, c.SetGauge(t.Context(), "g", -1.5))
		must(t, registry.Register(c.Collector()))
		if registry.Register(c.Collector()) == nil {
			t.Error("registered the same counters twice")
		}
	}
	const want = `
# HELP redis_shared_total Counters of the application, shared by all processes.
# TYPE redis_shared_total counter
redis_shared_total{name="a",namespace="one"} 1
redis_shared_total{name="a",namespace="two"} 2
# HELP redis_shared_value Gauges of the application, shared by all processes.
# TYPE redis_shared_value gauge
redis_shared_value{name="g",namespace="one"} -1.5
redis_shared_value{name="g",namespace="two"} -1.5
`
	if err := testutil.GatherAndCompare(registry, strings.NewReader(want), "redis_shared_total", "redis_shared_value"); err != nil {
		t.Error(err)
	}
	families, err := registry.Gather()
	must(t, err)
	for _, f := range families {
		if f.GetName() != "redis_shared_snapshot_timestamp_seconds" {
			continue
		}
		if at := f.GetMetric()[0].GetGauge().GetValue(); math.Abs(at-float64(time.Now().Unix())) > 60 {
			t.Errorf("got the snapshot time %v; want now", at)
		}
	}
	if problems, err := testutil.GatherAndLint(registry); err != nil || len(problems) > 0 {
		t.Errorf("got %v, %v; want no problems", problems, err)
	}
}

func TestCollector_exports_nothing_while_Redis_is_silent(t *testing.T) {
	t.Parallel()
	client := redis.NewClient(&redis.Options{Addr: silentServer(t), MaxRetries: -1, ContextTimeoutEnabled: true, ReadTimeout: time.Hour})
	t.Cleanup(func() { _ = client.Close() })
	if n := testutil.CollectAndCount(newCounters(t, client).Collector()); n != 0 {
		t.Errorf("got %d metrics; want 0", n)
	}
}

func TestCollector_exports_a_bounded_number_of_names(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	for i := range 2 * MaxCounters {
		server.HSet("temporal-redis:@counters", fmt.Sprintf("n%04d", i), "1")
	}
	if n := testutil.CollectAndCount(newCounters(t, newClient(t, server)).Collector(), "redis_shared_total"); n != MaxCounters {
		t.Fatalf("got %d counters; want %d", n, MaxCounters)
	}
}
