package telemetry

import (
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
)

// LockLocation is where a plugin takes its locks. It has no credentials.
type LockLocation struct {
	Addresses, Database, KeyPrefix string
}

// ExportLockLocation adds a series to redis_locks_info, until remove is called. Call remove once.
//
// The metric is not one of Metrics, because an error here must not stop a program: a Registerer that adds one of
// these labels to all metrics rejects only this metric.
func ExportLockLocation(reg prometheus.Registerer, location LockLocation) (remove func(), _ error) {
	r := &registrar{reg: reg}
	info := register(r, newLocksInfo())
	if r.err != nil {
		return func() {}, r.err
	}
	// A socket path may contain any bytes, and Prometheus panics on a label that is not valid UTF-8.
	location.Addresses = strings.ToValidUTF8(location.Addresses, "\uFFFD")
	info.add(location, 1)
	return func() { info.add(location, -1) }, nil
}

// locksInfo has a series for each location that at least one plugin of the registry uses.
type locksInfo struct {
	*prometheus.GaugeVec

	mu      sync.Mutex
	plugins map[LockLocation]int
}

func newLocksInfo() *locksInfo {
	options := prometheus.GaugeOpts{Name: "redis_locks_info", Help: "Where this process takes its locks. Always 1."}
	return &locksInfo{
		GaugeVec: prometheus.NewGaugeVec(options, []string{"lock_addresses", "lock_database", "key_prefix"}),
		plugins:  make(map[LockLocation]int),
	}
}

func (i *locksInfo) add(location LockLocation, plugins int) {
	i.mu.Lock()
	defer i.mu.Unlock()
	labels := []string{location.Addresses, location.Database, location.KeyPrefix}
	i.plugins[location] += plugins
	if i.plugins[location] > 0 {
		i.WithLabelValues(labels...).Set(1)
		return
	}
	delete(i.plugins, location)
	i.DeleteLabelValues(labels...)
}
