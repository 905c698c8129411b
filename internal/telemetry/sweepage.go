package telemetry

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// SweepAge exports the age and the interval of the sweep that is most overdue, among those that keep the data of open
// workflows. The age is computed at each scrape, so it also grows while a sweep hangs. It is safe for concurrent use.
type SweepAge struct {
	age, interval *prometheus.Desc

	mu     sync.Mutex
	sweeps map[any]sweep
}

type sweep struct {
	started  time.Time
	interval time.Duration
}

func newSweepAge() *SweepAge {
	return &SweepAge{
		age: prometheus.NewDesc("redis_sweep_age_seconds",
			"Time since the start of the last complete sweep that extended the data of open workflows and schedules, by any process.", nil, nil),
		interval: prometheus.NewDesc("redis_sweep_interval_seconds",
			"Time between two such sweeps: a quarter of the shortest TTL, and at most 6 hours.", nil, nil),
		sweeps: make(map[any]sweep),
	}
}

// Set reports when the last complete sweep of one kind has started.
func (a *SweepAge) Set(kind any, started time.Time, interval time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.sweeps[kind] = sweep{started, interval}
}

// Delete undoes Set.
func (a *SweepAge) Delete(kind any) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.sweeps, kind)
}

// Describe implements prometheus.Collector.
func (a *SweepAge) Describe(to chan<- *prometheus.Desc) {
	to <- a.age
	to <- a.interval
}

// Collect implements prometheus.Collector. Both values are 0 before the first call of Set.
func (a *SweepAge) Collect(to chan<- prometheus.Metric) {
	age, interval := a.mostOverdue()
	to <- prometheus.MustNewConstMetric(a.age, prometheus.GaugeValue, age)
	to <- prometheus.MustNewConstMetric(a.interval, prometheus.GaugeValue, interval)
}

func (a *SweepAge) mostOverdue() (ageSeconds, intervalSeconds float64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range a.sweeps {
		age, interval := time.Since(s.started).Seconds(), s.interval.Seconds()
		if intervalSeconds == 0 || age/interval > ageSeconds/intervalSeconds {
			ageSeconds, intervalSeconds = age, interval
		}
	}
	return ageSeconds, intervalSeconds
}
