package locking

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
)

func TestManager_reports_leases_in_metrics(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, _ *Manager) {
		registry := prometheus.NewRegistry()
		open := func() *Manager {
			m, err := newManager(fake, systemClock, Options{Registerer: registry, Logger: noLog})
			must(t, err)
			closeLater(t, m)
			return m
		}
		one, other := open(), open() // workers of one process share the registry, too

		lease := acquire(t, one, "r")
		_, err := other.Acquire(t.Context(), "r", WithWait(2*time.Second))
		wantErr(t, err, ErrNotAcquired)
		release(t, lease)

		lost := acquire(t, one, "r")
		fake.flush()
		awaitEnd(t, lost.Context())

		fake.inject("obtain", always(lostCall))
		_, err = one.Acquire(t.Context(), "r")
		wantErr(t, err, ErrUnavailable)
		synctest.Wait()

		counters := []string{"redis_lock_acquire_total", "redis_lock_contention_total", "redis_lock_lost_total"}
		if err := testutil.GatherAndCompare(registry, strings.NewReader(wantedCounters), counters...); err != nil {
			t.Error(err)
		}
		for _, histogram := range []string{"redis_lock_wait_seconds", "redis_lock_hold_seconds"} {
			if n := samplesOf(t, registry, histogram); n != 2 {
				t.Errorf("%s has %d samples; want 2", histogram, n)
			}
		}
	})
}

const wantedCounters = `
# HELP redis_lock_acquire_total Lock acquisitions, by outcome.
# TYPE redis_lock_acquire_total counter
redis_lock_acquire_total{outcome="acquired"} 2
redis_lock_acquire_total{outcome="canceled"} 0
redis_lock_acquire_total{outcome="contended"} 1
redis_lock_acquire_total{outcome="failed"} 0
redis_lock_acquire_total{outcome="unavailable"} 1
# HELP redis_lock_contention_total Lock acquisitions that found the lock held by another owner.
# TYPE redis_lock_contention_total counter
redis_lock_contention_total 1
# HELP redis_lock_lost_total Leases that ended before their release, by reason.
# TYPE redis_lock_lost_total counter
redis_lock_lost_total{reason="closed"} 0
redis_lock_lost_total{reason="deadline"} 0
redis_lock_lost_total{reason="expired"} 0
redis_lock_lost_total{reason="gone"} 1
redis_lock_lost_total{reason="suspended"} 0
`

func samplesOf(t *testing.T, registry *prometheus.Registry, histogram string) uint64 {
	t.Helper()
	families, err := registry.Gather()
	must(t, err)
	for _, family := range families {
		if family.GetName() == histogram {
			return family.GetMetric()[0].GetHistogram().GetSampleCount()
		}
	}
	return 0
}
