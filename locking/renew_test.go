package locking

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestLease_is_renewed_every_ten_seconds_until_its_release(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		lease := acquire(t, m, "r")
		pause(time.Hour + time.Second)
		synctest.Wait()
		must(t, lease.Err())
		for i, at := range fake.calls["renew"] {
			if want := time.Duration(i+1) * 10 * time.Second; at != want {
				t.Fatalf("renewal %d was at %s; want %s", i+1, at, want)
			}
		}
		if n := fake.count("renew"); n != 360 {
			t.Fatalf("%d renewals in an hour; want 360", n)
		}
		release(t, lease)
		pause(time.Hour)
		if n := fake.count("renew"); n != 360 {
			t.Fatalf("renewed %d times after the release", n-360)
		}
	})
}

func TestLease_survives_renewals_that_fail_for_less_than_its_validity(t *testing.T) {
	t.Parallel()
	for name, broken := range map[string]fault{"calls lost": lostCall, "replies lost": lostReply, "calls hang": hangs} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
				lease := acquire(t, m, "r")
				fake.inject("renew", func(int) fault {
					if time.Since(fake.started) < 25*time.Second {
						return broken
					}
					return none
				})
				pause(2 * time.Minute)
				must(t, lease.Err())
			})
		})
	}
}

func TestLease_ends_when_a_renewal_finds_no_lock(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		lease := acquire(t, m, "r")
		bound, cancel := lease.Bind(t.Context())
		defer cancel()
		fake.flush()
		awaitEnd(t, bound)
		wantErr(t, context.Cause(bound), ErrLost)
		wantErr(t, lease.Err(), errGone)
		if at := time.Since(fake.started); at != 10*time.Second {
			t.Fatalf("noticed after %s; want the first renewal, 10 s", at)
		}
	})
}

func TestRenew_returns_whether_Redis_has_the_lock(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		lease := acquire(t, m, "r")
		pause(5 * time.Second)
		before := lease.Deadline()
		must(t, lease.Renew(t.Context()))
		if moved := lease.Deadline().Sub(before); moved != 5*time.Second {
			t.Errorf("the deadline moved by %v; want 5s", moved)
		}

		fake.inject("renew", always(lostCall))
		wantErr(t, lease.Renew(t.Context()), ErrUnavailable)
		if err := lease.Err(); err != nil {
			t.Errorf("after an outage: got %v; want a valid lease", err)
		}

		fake.inject("renew", always(none))
		fake.flush()
		wantErr(t, lease.Renew(t.Context()), ErrNotHeld)
		wantErr(t, lease.Err(), ErrLost)
		wantErr(t, lease.Renew(t.Context()), ErrNotHeld)
	})
}
