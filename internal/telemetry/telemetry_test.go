package telemetry_test

import (
	"strings"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/testinfra/leak"
)

func TestMain(m *testing.M) { leak.Main(m) }

func newTelemetry(t *testing.T, registry prometheus.Registerer) *telemetry.Telemetry {
	t.Helper()
	tel, err := telemetry.New(telemetry.Config{Registerer: registry})
	if err != nil {
		t.Fatal(err)
	}
	return tel
}

func TestMetrics_required_by_the_product_exist_from_the_start(t *testing.T) {
	t.Parallel()
	registry := prometheus.NewRegistry()
	newTelemetry(t, registry)
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	exists := make(map[string]bool)
	for _, family := range families {
		exists[family.GetName()] = true
	}
	for _, name := range []string{"redis_cache_hits", "redis_lock_contention_total", "redis_pubsub_msgs_total"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if !exists[name] {
				t.Error("got no metric of this name")
			}
		})
	}
}

func TestMetrics_of_one_registry_are_shared(t *testing.T) {
	t.Parallel()
	registry := prometheus.NewRegistry()
	var all sync.WaitGroup
	for range 16 {
		all.Go(func() {
			tel, err := telemetry.New(telemetry.Config{Registerer: registry})
			if err != nil {
				t.Error(err)
				return
			}
			tel.Metrics.CacheHits.WithLabelValues(telemetry.CacheNear).Inc()
			tel.Metrics.LockContention.Inc()
		})
	}
	all.Wait()
	m := newTelemetry(t, registry).Metrics
	hits := testutil.ToFloat64(m.CacheHits.WithLabelValues(telemetry.CacheNear))
	locks := testutil.ToFloat64(m.LockContention)
	if hits != 16 || locks != 16 {
		t.Fatalf("got %v hits and %v contentions; want 16 each", hits, locks)
	}
}

func TestNew_fails_if_the_registry_has_another_metric_of_that_name(t *testing.T) {
	t.Parallel()
	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.NewGauge(prometheus.GaugeOpts{Name: "redis_cache_hits", Help: "another"}))
	_, err := telemetry.New(telemetry.Config{Registerer: registry})
	if err == nil || !strings.Contains(err.Error(), "registry of its own") || strings.Contains(err.Error(), "\n") {
		t.Fatalf("got %v; want one line with the remedy", err)
	}
}

func TestMetrics_have_well_formed_names_and_help(t *testing.T) {
	t.Parallel()
	registry := prometheus.NewPedanticRegistry()
	newTelemetry(t, registry)
	problems, err := testutil.GatherAndLint(registry)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range problems {
		if p.Metric == "redis_cache_hits" || p.Metric == "redis_cache_misses" {
			continue // the product requirements fix the first name, and the second one follows it
		}
		t.Errorf("%s: %s", p.Metric, p.Text)
	}
}

func TestNew_has_a_default_for_everything(t *testing.T) {
	t.Parallel()
	tel := newTelemetry(t, prometheus.NewRegistry())
	if tel.Log == nil || tel.Tracer == nil || tel.Metrics == nil {
		t.Fatalf("got %+v; want no nil field", tel)
	}
	_, span := tel.Tracer.Start(t.Context(), "x")
	span.End()
}

func TestNil_registry_means_the_default_registry(t *testing.T) {
	t.Parallel()
	newTelemetry(t, (*prometheus.Registry)(nil))
	if n, err := testutil.GatherAndCount(prometheus.DefaultGatherer, "redis_cache_hits"); n == 0 || err != nil {
		t.Errorf("got %d series, %v; want the metrics in the default registry", n, err)
	}
}
