package locking

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/outage"
)

func TestDefault_wait_outlasts_a_quarantine(t *testing.T) {
	t.Parallel()
	const quarantine = 3 * DefaultWait
	for name, test := range map[string]struct {
		options  Options
		option   Option
		deadline time.Duration
		want     error
	}{
		"no wait is set": {},
		"Options.Wait":   {options: Options{Wait: DefaultWait}, want: ErrNotAcquired},
		"WithWait":       {option: WithWait(DefaultWait), want: ErrNotAcquired},
		"WithDeadline":   {deadline: 2 * DefaultWait, want: ErrNotAcquired},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				fake := newFake()
				fake.quarantine = quarantine
				m, option := fake.manager(t, test.options), test.option
				if test.deadline > 0 {
					option = WithDeadline(time.Now().Add(test.deadline))
				}
				first, behindIt := acquireAsync(t.Context(), m, "r", option), acquireAsync(t.Context(), m, "r", option)
				wantErr(t, <-first, test.want)
				wantErr(t, <-behindIt, test.want)
				if waited := time.Since(fake.started); test.want != nil && waited >= quarantine {
					t.Errorf("the calls gave up after %v; want them to end before the quarantine", waited)
				}
			})
		})
	}
}

// An activity's timeouts stand still during a watched call.
func TestWait_for_a_quarantine_is_watched_but_not_that_for_a_holder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fake := newFake()
		fake.quarantine = 3 * DefaultWait
		var watches atomic.Int32
		ctx := outage.WithWatch(t.Context(), func() func() {
			watches.Add(1)
			return func() { watches.Add(-1) }
		})
		m, leases := fake.manager(t, Options{}), make(chan *Lease, 2)
		for range cap(leases) {
			go func() {
				lease, err := m.Acquire(ctx, "r")
				if err != nil {
					t.Error(err)
				}
				leases <- lease
			}()
		}

		synctest.Sleep(fake.quarantine / 2)
		inQuarantine := watches.Load()
		first := <-leases
		synctest.Sleep(DefaultWait / 2)
		behindHolder := watches.Load()
		release(t, first)
		release(t, <-leases)
		if inQuarantine != 2 || behindHolder != 0 || watches.Load() != 0 {
			t.Errorf("got %d watched calls in the quarantine, %d behind a holder, and %d at the end; want 2, 0 and 0",
				inQuarantine, behindHolder, watches.Load())
		}
	})
}

// All waiters start when a quarantine ends, so they are likely to meet at their next resource.
func TestAcquireAll_has_the_default_wait_left_after_a_quarantine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fake := newFake()
		fake.quarantine = 3 * DefaultWait
		results := make(chan error)
		for _, own := range []string{"a", "b"} {
			m := fake.manager(t, Options{})
			go func() {
				leases, err := AcquireAll(t.Context(), m, []string{own, "shared"})
				<-time.After(DefaultWait / 2)
				for _, lease := range leases {
					err = errors.Join(err, lease.Release(t.Context()))
				}
				results <- err
			}()
		}
		must(t, errors.Join(<-results, <-results))
	})
}

// A Redis that starts with an append-only file for the first time is empty.
func TestQuarantine_applies_unless_both_processes_have_an_append_only_file(t *testing.T) {
	t.Parallel()
	for _, before := range []bool{false, true} {
		for _, after := range []bool{false, true} {
			q, restarted := newQuarantine(Options{}.withDefaults(), 1), &process{runID: "second", isAppendOnly: after}
			q.impose("redis:6379", &process{runID: "first", isAppendOnly: before})
			q.impose("redis:6379", restarted)
			if (restarted.quarantine == 0) != (before && after) {
				t.Errorf("append-only before: %t, after: %t; got a quarantine of %v", before, after, restarted.quarantine)
			}
		}
	}
}
