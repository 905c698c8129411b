package locking

import (
	"context"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/compozy/temporal-redis/internal/bridge/hold"
)

var (
	aClaim = hold.Claim{Name: "r", ID: "first"}
	aRun   = hold.Run{Namespace: "default", NamespaceID: "id", WorkflowID: "order-17", RunID: "run"}
)

// keep acquires the lock or a permit of a claim, and turns it into a hold.
func keep(t *testing.T, m *Manager, c hold.Claim, opts ...Option) hold.Grant {
	t.Helper()
	g, err := m.holds().Keep(t.Context(), acquire(t, m, c.Name, opts...), c, aRun)
	must(t, err)
	return g
}

// checkHold checks a hold once.
func checkHold(ctx context.Context, m *Manager, c hold.Claim, g hold.Grant) error {
	lease, err := m.holds().Check(ctx, c, g)
	if err != nil {
		return err
	}
	return lease.Release(ctx)
}

func TestKeep_fails_for_a_lease_that_has_ended(t *testing.T) {
	t.Parallel()
	m, _ := openEmbedded(t)
	lease := acquire(t, m, "r")
	release(t, lease)
	_, err := m.holds().Keep(t.Context(), lease, aClaim, aRun)
	wantErr(t, err, hold.ErrNotHeld)
}

func TestHolds_tell_a_missing_hold_from_a_failure(t *testing.T) {
	t.Parallel()
	m, server := openEmbedded(t)
	_, err := m.holds().Find(t.Context(), aClaim)
	wantErr(t, err, hold.ErrNotHeld)

	server.SetError("LOADING Redis is loading the dataset in memory")
	_, err = m.holds().Holders(t.Context(), "r", 1)
	wantErr(t, err, ErrUnavailable)

	must(t, m.Close(t.Context()))
	_, err = m.holds().Find(t.Context(), aClaim)
	wantErr(t, err, ErrClosed)
}

// A release finds the lock through the record. Without the record, nothing would release the hold.
func TestHold_whose_record_is_lost_is_not_renewed(t *testing.T) {
	t.Parallel()
	m, server := openEmbedded(t)
	g := keep(t, m, aClaim)
	server.Del(m.space.Hold(aClaim.Name, aClaim.ID))
	wantErr(t, checkHold(t.Context(), m, aClaim, g), hold.ErrNotHeld)
}

func TestHold_is_not_restored_over_a_lease(t *testing.T) {
	t.Parallel()
	m, server := openEmbedded(t)
	g := keep(t, m, aClaim)
	server.FlushAll()
	lease := acquire(t, m, "r")
	l := m.holds().(holds).lockOf(aClaim, g)
	if restored, err := l.run(t.Context(), 0, "restore", g.Token, g.Fence, l.grantKey, "", 1); restored != "" || err != nil {
		t.Errorf("got %q, %v; want nothing restored", restored, err)
	}
	release(t, lease)
}

func TestOnRefusal_is_called_if_holds_may_be_in_the_way(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		opts                 []Option
		isHold, hasOwnSweeps bool
		wantCall, wantOldest bool
	}{
		"a lock with a lease":          {},
		"a lock with a hold":           {isHold: true, wantCall: true, wantOldest: true},
		"a caller with its own sweeps": {isHold: true, hasOwnSweeps: true},
		"a limit":                      {opts: []Option{WithPlaces(1)}, wantCall: true, wantOldest: true},
		"a lowered limit":              {opts: []Option{WithPlaces(1), WithHighestPlace(2)}, wantCall: true},
		"the limit of a task queue":    {opts: []Option{WithPlaces(1), ForTaskQueue()}},
	} {
		m, _ := openEmbedded(t)
		var isCalled, hasOldest bool
		m.holds().OnRefusal(func(_ string, _ int, oldest time.Time) { isCalled, hasOldest = true, !oldest.IsZero() })
		if test.isHold {
			keep(t, m, aClaim, test.opts...)
		} else {
			acquire(t, m, "r", test.opts...)
		}
		ctx := t.Context()
		if test.hasOwnSweeps {
			ctx = hold.WithOwnSweeps(ctx)
		}
		_, err := m.Acquire(ctx, "r", append(test.opts, noWait)...)
		wantErr(t, err, ErrNotAcquired)
		if isCalled != test.wantCall || hasOldest != test.wantOldest {
			t.Errorf("%s: called: %t, with a time: %t; want %t and %t", name, isCalled, hasOldest, test.wantCall, test.wantOldest)
		}
	}
}

func TestHold_has_its_duration_measured_whether_it_is_released_or_lost(t *testing.T) {
	t.Parallel()
	m, server := openEmbedded(t)
	must(t, m.holds().Release(t.Context(), aClaim, keep(t, m, aClaim)))
	lost := hold.Claim{Name: "r", ID: "lost"}
	g := keep(t, m, lost)
	server.FlushAll()
	wantErr(t, m.holds().Release(t.Context(), lost, g), hold.ErrNotHeld)
	must(t, m.holds().Release(t.Context(), hold.Claim{Name: "r", ID: "never granted"}, hold.Grant{}))

	registry := prometheus.NewRegistry()
	registry.MustRegister(m.telemetry.Metrics.LockHold)
	families, err := registry.Gather()
	must(t, err)
	if got := families[0].GetMetric()[0].GetHistogram().GetSampleCount(); got != 2 {
		t.Errorf("got %d durations; want 2", got)
	}
}
