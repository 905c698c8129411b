package locking

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
)

func TestClose_ends_and_releases_all_leases(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		lease := acquire(t, m, "r")
		began := time.Now()
		wantErr(t, m.Close(t.Context()), nil)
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

func TestClose_ends_the_waits_of_Acquire(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		acquire(t, fake.manager(t, Options{}), "r")
		first, second := acquireAsync(t.Context(), m, "r"), acquireAsync(t.Context(), m, "r")
		synctest.Wait()
		wantErr(t, m.Close(t.Context()), nil)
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
		wantErr(t, m.Close(context.Background()), nil)
		for range 4 {
			if err := <-ended; !errors.Is(err, ErrClosed) && !errors.Is(err, ErrNotHeld) {
				t.Error(err)
			}
		}
	}
}

func TestManager_reports_leases_in_metrics(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, _ *Manager) {
		registry := prometheus.NewRegistry()
		open := func() *Manager {
			m, err := newManager(fake, systemClock, Options{Registerer: registry, Logger: noLog})
			if err != nil {
				t.Fatal(err)
			}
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
		err = testutil.GatherAndCompare(registry, strings.NewReader(`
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
`), "redis_lock_acquire_total", "redis_lock_contention_total", "redis_lock_lost_total")
		if err != nil {
			t.Error(err)
		}
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		timed := make(map[string]uint64)
		for _, family := range families {
			timed[family.GetName()] = family.GetMetric()[0].GetHistogram().GetSampleCount()
		}
		if timed["redis_lock_wait_seconds"] != 2 || timed["redis_lock_hold_seconds"] != 2 {
			t.Errorf("got samples %v; want 2 waits and 2 holds", timed)
		}
	})
}

func TestManager_keeps_names_out_of_traces_logs_and_errors(t *testing.T) {
	t.Parallel()
	const canary = "canary-resource"
	var (
		output bytes.Buffer
		spans  = tracetest.NewSpanRecorder()
		fake   = newFake()
	)
	m, err := newManager(fake, systemClock, Options{
		Registerer:     prometheus.NewRegistry(),
		Logger:         slog.New(slog.NewTextHandler(&output, &slog.HandlerOptions{Level: slog.LevelDebug})),
		TracerProvider: sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans)),
	})
	if err != nil {
		t.Fatal(err)
	}
	lease := acquire(t, m, canary)
	_, held := m.Acquire(t.Context(), canary, WithWait(0))
	wantErr(t, held, ErrNotAcquired)
	fake.flush()
	gone := lease.Release(t.Context())
	wantErr(t, gone, ErrNotHeld)
	kept := acquire(t, m, canary)
	wantErr(t, m.Close(t.Context()), nil)
	_, closed := m.Acquire(t.Context(), canary)
	fmt.Fprintln(&output, held, gone, kept.Err(), closed)

	var names []string
	for _, span := range spans.Ended() {
		names = append(names, span.Name())
		fmt.Fprintln(&output, span.Name(), span.Attributes(), span.Events(), span.Status())
	}
	if got := strings.Join(names, " "); got != "lock.acquire lock.acquire lock.release lock.acquire" {
		t.Errorf("got spans %s", got)
	}
	if !strings.Contains(output.String(), "lease lost") {
		t.Error("the lost lease was not logged")
	}
	if strings.Contains(output.String(), canary) || strings.Contains(output.String(), lease.lock.(*fakeLock).token) {
		t.Errorf("got a name or a token in:\n%s", output.String())
	}
}

func TestRaise_makes_later_fences_higher(t *testing.T) {
	t.Parallel()
	e := newEmbeddedQuorum(t, 3)
	m, err := newManager(e.quorum, systemClock, quiet(Options{Namespace: "test"}))
	if err != nil {
		t.Fatal(err)
	}
	const minimum = 1 << 51
	e.setFault(unreachable, 0)
	wantErr(t, m.Raise(t.Context(), "r", minimum), nil)
	e.tasks.Wait()
	e.setFault(healthy, 0)
	e.setFault(unreachable, 1)
	if fence := e.acquire().fence; fence <= minimum {
		t.Errorf("got fence %d; want more than %d", fence, minimum)
	}
	e.setFault(unreachable, 0)
	wantErr(t, m.Raise(t.Context(), "r", minimum), ErrUnavailable)
	wantErr(t, m.Raise(t.Context(), "", minimum), ErrInvalidResource)
	wantErr(t, m.Raise(t.Context(), "r", 1<<52), ErrInvalidOptions)
	wantErr(t, m.Close(t.Context()), nil)
	wantErr(t, m.Raise(t.Context(), "r", minimum), ErrClosed)
}
