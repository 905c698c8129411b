package telemetry

import (
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// RecentMax is a gauge of the longest duration that was observed recently, or 0. It is for a state that several
// observers report while it lasts, and whose end nobody reports. It is safe for concurrent use.
type RecentMax struct {
	prometheus.GaugeFunc

	mu                sync.Mutex
	current, previous time.Duration // the maxima of the current and the previous period
	since             time.Time     // the start of the current period
}

// recentPeriod is the length of a RecentMax's periods. An observation stays in the gauge for one to two periods.
const recentPeriod = 15 * time.Second

func newRecentMax(name, help string) *RecentMax {
	m := &RecentMax{since: time.Now()}
	m.GaugeFunc = prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, m.seconds)
	return m
}

// Observe reports a duration.
func (m *RecentMax) Observe(d time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance()
	m.current = max(m.current, d)
}

func (m *RecentMax) seconds() float64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.advance()
	return max(m.current, m.previous).Seconds()
}

// advance starts a new period if the current period is over. The caller holds mu.
func (m *RecentMax) advance() {
	switch elapsed := time.Since(m.since); {
	case elapsed >= 2*recentPeriod:
		m.current, m.previous, m.since = 0, 0, time.Now()
	case elapsed >= recentPeriod:
		m.current, m.previous, m.since = 0, m.current, m.since.Add(recentPeriod)
	}
}
