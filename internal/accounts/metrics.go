package accounts

import (
	"strconv"
	"sync"
	"time"

	"github.com/compozy/temporal-redis/internal/telemetry"
)

// maxHosts is the maximum number of hosts that get their own metric label. Further hosts share the label "other". That
// bounds the number of series in a program that calls arbitrary hosts, such as its customers' webhooks.
const maxHosts = 100

// metrics counts the transport's requests, rejections and waits by host. It is safe for concurrent use.
type metrics struct {
	all *telemetry.Metrics

	mu    sync.Mutex
	hosts map[string]bool
}

func (m *metrics) sent(host string) { m.all.ProviderRequests.WithLabelValues(m.label(host)).Inc() }

// stalledAfter is how long an account must have got only rejections before it counts as stalled, which triggers an
// alert.
const stalledAfter = 3 * time.Minute

func (m *metrics) rejected(host string, status int, stalledFor time.Duration) {
	label := m.label(host)
	m.all.ProviderRejections.WithLabelValues(label, strconv.Itoa(status)).Inc()
	if stalledFor >= stalledAfter {
		m.all.ProviderStalls.WithLabelValues(label).Inc()
	}
}

func (m *metrics) waited(host string, d time.Duration) {
	m.all.ProviderWait.WithLabelValues(m.label(host)).Add(d.Seconds())
}

// label returns the metric label of a host. For a new host, it also creates the series with the value 0, so that
// Prometheus sees their first increase.
func (m *metrics) label(host string) string {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.hosts[host] && len(m.hosts) >= maxHosts {
		host = "other"
	}
	if !m.hosts[host] {
		m.hosts[host] = true
		m.all.ProviderWait.WithLabelValues(host)
		m.all.ProviderStalls.WithLabelValues(host)
		for _, status := range rejections {
			m.all.ProviderRejections.WithLabelValues(host, strconv.Itoa(status))
		}
	}
	return host
}
