package locking

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
)

func TestClose_ends_and_releases_all_leases(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		lease := acquire(t, m, "r")
		began := time.Now()
		must(t, m.Close(t.Context()))
		if took := time.Since(began); took > 0 { // hosts close the clients soon after
			t.Errorf("the lease was held for another %s", took)
		}
		wantErr(t, lease.Err(), ErrLost)
		wantErr(t, lease.Err(), ErrClosed)
		wantErr(t, lease.Release(t.Context()), ErrNotHeld)
		if fake.remainingTTL(m, "r") != 0 {
			t.Fatal("the lock is still held")
		}
		_, err := m.Acquire(t.Context(), "r")
		wantErr(t, err, ErrClosed)
	})
}

func TestRenew_fails_after_Close(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, _ *fakeMasters, m *Manager) {
		lease := acquire(t, m, "r")
		must(t, lease.Renew(t.Context()))
		must(t, m.Close(t.Context()))
		wantErr(t, lease.Renew(t.Context()), ErrClosed)
	})
}

func TestClose_ends_the_waits_of_Acquire(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		acquire(t, fake.manager(t, Options{}), "r")
		first, second := acquireAsync(t.Context(), m, "r"), acquireAsync(t.Context(), m, "r")
		synctest.Wait()
		must(t, m.Close(t.Context()))
		wantErr(t, <-first, ErrClosed)
		wantErr(t, <-second, ErrClosed)
	})
}

func TestClose_returns_when_its_context_ends(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		acquire(t, m, "r")
		fake.inject("release", always(hangs))
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		wantErr(t, m.Close(ctx), context.DeadlineExceeded)
	})
}

func TestClose_works_while_others_acquire(t *testing.T) {
	t.Parallel()
	for range 50 {
		m := newFake().manager(t, Options{})
		ended := make(chan error)
		for range 4 {
			go func() {
				var err error
				for err == nil {
					err = <-acquireAsync(context.Background(), m, "r", WithWait(time.Minute))
				}
				ended <- err
			}()
		}
		must(t, m.Close(context.Background()))
		for range 4 {
			if err := <-ended; !errors.Is(err, ErrClosed) && !errors.Is(err, ErrNotHeld) {
				t.Error(err)
			}
		}
	}
}

// recordingManager records the resources that were requested.
type recordingManager struct {
	*Manager
	requested []string
}

func (m *recordingManager) Acquire(ctx context.Context, resource string, opts ...Option) (*Lease, error) {
	m.requested = append(m.requested, resource)
	return m.Manager.Acquire(ctx, resource, opts...)
}

func TestAcquireAll_acquires_leases_in_the_order_of_their_names(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, _ *fakeMasters, m *Manager) {
		recorder := &recordingManager{Manager: m}
		resources := []string{"c", "a", "b", "a"}
		leases, err := AcquireAll(t.Context(), recorder, slices.Clone(resources))
		must(t, err)
		var names []string
		for _, lease := range leases {
			names = append(names, lease.Resource())
			release(t, lease)
		}
		if want := []string{"a", "b", "c"}; !slices.Equal(recorder.requested, want) {
			t.Errorf("got requests for %v; want %v", recorder.requested, want)
		}
		if !slices.Equal(names, resources) || leases[1] != leases[3] {
			t.Errorf("got leases of %v; want %v, with one lease of a", names, resources)
		}
	})
}

func TestAcquireAll_has_one_wait_for_all_and_holds_none_after_an_error(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		manager Options
		opts    []Option
	}{
		"WithWait":     {opts: []Option{WithWait(3 * time.Second)}},
		"Options.Wait": {manager: Options{Wait: 3 * time.Second}},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, fake *fakeMasters, other *Manager) {
				m := fake.manager(t, test.manager)
				late, held := acquire(t, other, "a"), acquire(t, other, "b")
				time.AfterFunc(2*time.Second, func() { _ = late.Release(t.Context()) })
				_, err := AcquireAll(t.Context(), m, []string{"b", "a"}, test.opts...)
				wantErr(t, err, ErrNotAcquired)
				if took := time.Since(fake.started); took < 3*time.Second || took > 3500*time.Millisecond {
					t.Errorf("it took %v; want 3s", took)
				}
				release(t, acquire(t, m, "a", noWait))
				release(t, held)
			})
		})
	}
}

func TestAcquireAll_fails_if_it_loses_a_lease_while_it_waits_for_another(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		other := fake.manager(t, Options{})
		late := acquire(t, other, "b")
		go func() {
			pause(time.Second)
			fake.deleteLock(m, "a")
			pause(DefaultTTL / 2) // long enough for a renewal, which notices it
			_ = late.Release(t.Context())
		}()
		leases, err := AcquireAll(t.Context(), m, []string{"a", "b"}, WithWait(time.Minute))
		wantErr(t, err, ErrNotAcquired)
		if leases != nil || errors.Is(err, ErrLost) {
			t.Errorf("got %v, %v; want no leases, and not ErrLost", leases, err)
		}
		for _, resource := range []string{"a", "b"} {
			release(t, acquire(t, other, resource, noWait))
		}
	})
}

// While Redis hangs, many releases take no longer than one.
func TestAcquireAll_releases_in_parallel(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		acquire(t, fake.manager(t, Options{}), "z")
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, func() {
			fake.inject("release", always(hangs))
			cancel()
		})
		_, err := AcquireAll(ctx, m, []string{"a", "b", "c", "d", "e", "f", "g", "h", "z"}, WithWait(time.Minute))
		wantErr(t, err, context.Canceled)
		if took := time.Since(fake.started) - time.Second; took > releaseTimeout+time.Second {
			t.Errorf("it returned %v after its context ended; want the time of one release", took)
		}
		fake.inject("release", always(none))
	})
}

func TestManager_reports_leases_in_metrics(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, _ *Manager) {
		registry := prometheus.NewRegistry()
		open := func() *Manager {
			m, err := newManager(fake, systemClock, Options{Namespace: testNamespace, Registerer: registry, Logger: noLog})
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

func TestOperations_of_an_operator_fail_after_Close(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, _ *fakeMasters, m *Manager) {
		must(t, m.Close(t.Context()))
		wantErr(t, m.ForceRelease(t.Context(), Held{Resource: "r", token: newToken()}), ErrClosed)
		_, err := m.List(t.Context())
		wantErr(t, err, ErrClosed)
		_, err = m.GrantsIn(t.Context())
		wantErr(t, err, ErrClosed)
	})
}
