package queuelimit

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

// metrics are the series of one task queue. The pool's mutex guards them.
type metrics struct {
	inUse, limit    prometheus.Gauge
	budget, debt    prometheus.Gauge
	spent, refunded prometheus.Counter
	paused          map[limits.Reason]prometheus.Counter

	reason limits.Reason // the limit's Reason at the last observation
	since  time.Time
}

func newMetrics(all *telemetry.Metrics, queue string) metrics {
	m := metrics{
		inUse:    all.QueuePermits.WithLabelValues(queue),
		limit:    all.QueueLimit.WithLabelValues(queue),
		budget:   all.QueueBudget.WithLabelValues(queue),
		debt:     all.QueueDebt.WithLabelValues(queue),
		spent:    all.QueueTokens.WithLabelValues(queue),
		refunded: all.QueueRefunds.WithLabelValues(queue),
		paused:   make(map[limits.Reason]prometheus.Counter),
	}
	for _, reason := range []limits.Reason{limits.Budget, limits.Backoff, limits.Paused} {
		m.paused[reason] = all.QueuePaused.WithLabelValues(queue, string(reason))
	}
	return m
}

// observe sets the gauges from the limit's state. If the limit was stopped at the previous call, by its budget, a
// backoff or an operator, observe also adds the time since that call to the paused seconds for that reason.
func (m *metrics) observe(state limits.State) {
	now := time.Now()
	if paused, counts := m.paused[m.reason]; counts {
		paused.Add(now.Sub(m.since).Seconds())
	}
	m.reason, m.since = state.Reason, now
	m.limit.Set(float64(state.Concurrency))
	m.budget.Set(float64(state.TokensPerMinute))
	m.debt.Set(float64(state.Debt))
}

func (m *metrics) countTokens(tokens int) {
	if tokens < 0 {
		m.refunded.Add(-float64(tokens))
		return
	}
	m.spent.Add(float64(tokens))
}
