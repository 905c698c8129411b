//go:build integration

package locking

import (
	"bytes"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestQuarantine_is_reported_to_waiters_the_log_and_operators(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 3)
	var log bytes.Buffer
	m, err := NewQuorum(s.clients(t), Options{
		Namespace: testNamespace, Logger: slog.New(slog.NewTextHandler(&log, nil)), Registerer: prometheus.NewRegistry(),
	})
	must(t, err)
	closeLater(t, m)
	inQuarantine := func(left time.Duration) bool { return left > 0 && left < 2*DefaultTTL }

	for _, kind := range []Option{aLock, WithPlaces(3)} {
		first := firstWaiting(t, m, kind)
		startWaiter(t, m, "r", kind)
		behindAnother := firstWaiting(t, m, kind)
		if !inQuarantine(first.GrantsIn) || !inQuarantine(behindAnother.GrantsIn) {
			t.Errorf("got %+v and %+v; want the rest of the quarantine", first, behindAnother)
		}
	}

	s[2].Kill()
	left, err := m.GrantsIn(t.Context())
	if err != nil || !inQuarantine(left[0]) || !inQuarantine(left[1]) || left[2] != 0 {
		t.Errorf("got %v, %v; want the rest of the quarantine for the masters that answer", left, err)
	}
	left, err = s.open(t, longLeases).GrantsIn(t.Context())
	if err != nil || slices.Max(left) != 0 {
		t.Errorf("without a quarantine: got %v, %v; want 0", left, err)
	}

	must(t, m.Close(t.Context())) // nobody writes the log any more
	if text := log.String(); strings.Count(text, "lock master restarted") != 3 || !strings.Contains(text, "master=2 grants_in=") {
		t.Errorf("got the log\n%s\nwant one line for each master", text)
	}
}

// After a start of all masters nobody holds a lock, so alerts on contention must not fire.
func TestQuarantine_does_not_count_as_contention(t *testing.T) {
	t.Parallel()
	m := startMasters(t, 3).open(t, Options{})
	callbacks := 0
	for _, wait := range []time.Duration{0, time.Millisecond} {
		_, err := m.Acquire(t.Context(), "r", WithWait(wait), WithWaitCallback(func(Waiting) { callbacks++ }))
		wantQuarantine(t, err)
	}
	if callbacks == 0 {
		t.Error("got no callback during the wait for the end of the quarantine")
	}
	outcomes := m.telemetry.Metrics.LockAcquire
	contended := testutil.ToFloat64(outcomes.WithLabelValues(telemetry.LockContended))
	unavailable := testutil.ToFloat64(outcomes.WithLabelValues(telemetry.LockUnavailable))
	if m.contentions() != 0 || contended != 0 || unavailable != 2 {
		t.Errorf("counted contention %d times, %v outcomes as contended and %v as unavailable; want 0, 0, 2",
			m.contentions(), contended, unavailable)
	}
}

func TestSingle_master_is_in_quarantine_only_after_a_seen_restart_without_persistence(t *testing.T) {
	t.Parallel()
	granted := func(t *testing.T, m *Manager) { release(t, acquire(t, m, "other")) }
	refused := func(t *testing.T, m *Manager) {
		_, err := m.Acquire(t.Context(), "r", noWait)
		wantErr(t, err, ErrNotAcquired)
	}
	for name, test := range map[string]struct {
		server     []redistest.Option
		quarantine time.Duration
		before     func(*testing.T, *Manager)
		want       error
	}{
		"the process had a lock":   {before: granted, want: ErrNotAcquired},
		"the process was refused":  {before: refused, want: ErrNotAcquired},
		"the process is new":       {before: func(*testing.T, *Manager) {}},
		"Redis has persistence":    {before: granted, server: []redistest.Option{redistest.WithPersistence()}},
		"the quarantine is absent": {before: granted, quarantine: noQuarantine},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startMasters(t, 1, test.server...)
			acquire(t, s.open(t, longLeases), "r")
			opts := longLeases
			opts.Quarantine = test.quarantine
			m := s.open(t, opts)
			test.before(t, m)
			s[0].Kill()
			s[0].MustRestart(t)

			for range 2 { // the second connection finds the same process
				runCommand(t, s[0], "client", "kill", "type", "normal")
				err := ErrUnavailable
				for errors.Is(err, ErrUnavailable) { // the request took a broken connection
					err = <-acquireAsync(t.Context(), m, "free", noWait)
				}
				wantErr(t, err, test.want)
			}
			if test.want != nil { // the stored lock may be another waiter's failed request, and so is no reason to report
				runCommand(t, s[0], "set", m.space.Lock("r"), newToken())
				_, err := m.Acquire(t.Context(), "r", noWait)
				wantQuarantine(t, err)
			}
		})
	}
}

func TestSingle_master_grants_the_next_lock_after_the_former_holder_has_noticed_the_restart(t *testing.T) {
	t.Parallel()
	s := startMasters(t, 1)
	opts := Options{TTL: time.Minute, RenewEvery: 500 * time.Millisecond, Wait: testTimeout}
	former, m := acquire(t, s.open(t, opts), "r"), s.open(t, opts)
	firstWaiting(t, m)
	s[0].Kill()
	s[0].MustRestart(t)

	err := ErrUnavailable
	for errors.Is(err, ErrUnavailable) { // the request took a broken connection
		_, err = m.Acquire(t.Context(), "r")
	}
	must(t, err)
	wantErr(t, former.Err(), ErrLost)
}
