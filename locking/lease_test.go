package locking

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/compozy/temporal-redis/internal/telemetry"
)

// validity is how long a lease with a TTL of 30 s is valid.
const validity = 30*time.Second - 610*time.Millisecond

func TestLease_validity_counts_from_when_the_request_was_sent(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		const latency = 2 * time.Second
		fake.latency["obtain"] = latency
		fake.latency["renew"] = latency
		start := time.Now()
		lease := acquire(t, m, "r")
		if got := lease.Deadline().Sub(start); got != validity {
			t.Fatalf("after the grant: got a lease for %s since the request; want %s", got, validity)
		}
		pause(10*time.Second + time.Millisecond) // the renewal of second 10 has its reply
		synctest.Wait()
		if got := lease.Deadline().Sub(start); got != 10*time.Second+validity {
			t.Fatalf("after a renewal: got a lease for %s since the first request; want %s", got, 10*time.Second+validity)
		}
	})
}

func TestLease_ends_before_its_lock_expires_in_Redis(t *testing.T) {
	t.Parallel()
	for name, broken := range map[string]fault{"calls lost": lostCall, "calls hang": hangs} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
				lease := acquire(t, m, "r")
				fake.inject("renew", always(broken))
				fake.inject("release", always(broken))
				deadline := lease.Deadline()
				awaitEnd(t, lease.Context())
				wantErr(t, context.Cause(lease.Context()), ErrLost)
				if fake.remainingTTL(m, "r") == 0 {
					t.Fatal("the lock expired before the lease ended")
				}
				if now := time.Now(); now.After(deadline) {
					t.Fatalf("ended %s after Deadline", now.Sub(deadline))
				}
				if used := time.Since(fake.started); used != validity {
					t.Fatalf("ended after %s; want %s", used, validity)
				}
				if fake.count("renew") < 5 {
					t.Fatalf("got %d renewals; want at least 5", fake.count("renew"))
				}
				synctest.Wait()
				if n := m.lostLeases(telemetry.LostExpired); n != 1 {
					t.Fatalf("counted %d lost leases; want 1", n)
				}
				wantErr(t, lease.Release(t.Context()), ErrNotHeld)
			})
		})
	}
}

func TestLease_is_lost_after_a_long_suspension_of_the_machine(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		polled, watched := acquire(t, m, "polled"), acquire(t, m, "watched")
		pause(3 * time.Second)
		fake.clock.setWallAhead(time.Minute) // the monotonic clock stood still
		wantErr(t, polled.Err(), ErrLost)    // Err notices it immediately

		awaitEnd(t, watched.Context()) // its Context ends soon after
		if noticed := time.Since(fake.started) - 3*time.Second; noticed > watchEvery {
			t.Fatalf("noticed after %s; want at most %s", noticed, watchEvery)
		}
		synctest.Wait()
		if n := m.lostLeases(telemetry.LostSuspended); n != 2 {
			t.Fatalf("counted %d suspended leases; want 2", n)
		}
	})
}

func TestLease_does_not_get_longer_when_the_wall_clock_is_set_back(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		lease := acquire(t, m, "r")
		fake.inject("renew", always(lostCall))
		fake.clock.setWallAhead(-time.Hour)
		awaitEnd(t, lease.Context())
		if used := time.Since(fake.started); used > validity {
			t.Fatalf("ended after %s; want at most %s", used, validity)
		}
	})
}

func TestLease_ends_at_the_time_of_WithDeadline(t *testing.T) {
	t.Parallel()
	lifetimes := []time.Duration{200 * time.Millisecond, 5 * time.Second, 10 * time.Second, 29 * time.Second, 31 * time.Second, 95 * time.Second}
	for _, lifetime := range lifetimes {
		t.Run(lifetime.String(), func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
				lease := acquire(t, m, "r", WithDeadline(time.Now().Add(lifetime)))
				fake.inject("release", always(lostCall)) // only the TTL ends it in Redis
				awaitEnd(t, lease.Context())
				if lived := time.Since(fake.started); lived != lifetime {
					t.Fatalf("lived for %s; want %s", lived, lifetime)
				}
				cause := context.Cause(lease.Context())
				wantErr(t, cause, ErrLost)
				wantText(t, cause, "WithDeadline")
				if remaining := fake.remainingTTL(m, "r"); remaining == 0 || remaining > MinTTL {
					t.Fatalf("Redis keeps the lock for %s after the lease ended; want a moment, at most %s", remaining, MinTTL)
				}
			})
		})
	}
}

func TestDeadline_moves_forward_after_a_suspension_and_is_past_after_a_release(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		lease := acquire(t, m, "r")
		before := time.Until(lease.Deadline())
		fake.clock.setWallAhead(8 * time.Second) // the machine was suspended
		after := time.Until(lease.Deadline())
		if before != validity || after != validity-8*time.Second {
			t.Errorf("got %s left, and %s after a suspension of 8 s; want %s, and 8 s less", before, after, validity)
		}

		fake.clock.setWallAhead(0)
		pause(time.Second)
		release(t, lease)
		if deadline := lease.Deadline(); deadline.After(time.Now()) { // callers may use it as a timeout
			t.Errorf("got a deadline in %s after the release; want a past one", time.Until(deadline))
		}
	})
}
