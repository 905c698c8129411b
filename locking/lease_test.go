package locking

import (
	"context"
	"errors"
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

func TestRelease(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		faults   func(call int) fault
		canceled bool // the context of Release has ended
		want     error
	}{
		"deletes the lock":               {faults: always(none)},
		"works with an ended context":    {faults: always(none), canceled: true},
		"is retried when a call is lost": {faults: firstCalls(2, lostCall), canceled: true},

		"gives up after a second of an outage": {faults: firstCalls(10, lostCall), want: ErrUnavailable},
		"gives up after a hang":                {faults: firstCalls(2, hangs), want: ErrUnavailable},
		"gives up after a second of refusals":  {faults: firstCalls(10, denied), want: ErrDenied},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
				lease := acquire(t, m, "r")
				fake.inject("release", func(call int) fault {
					if lease.Context().Err() == nil {
						t.Error("the lock was released before the context of the lease ended")
					}
					return test.faults(call)
				})
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				if test.canceled {
					cancel()
				}

				start := time.Now()
				err := lease.Release(ctx)
				wantErr(t, err, test.want)
				if took := time.Since(start); took > releaseTimeout {
					t.Fatalf("took %s; want at most %s", took, releaseTimeout)
				}
				again := lease.Release(ctx)
				if !errors.Is(again, err) {
					t.Fatalf("the second Release returned %v; want the first one's %v", again, err)
				}

				cause := context.Cause(lease.Context())
				wantErr(t, cause, context.Canceled)
				if errors.Is(cause, ErrLost) {
					t.Fatal("a released lease counts as lost")
				}
				if err == nil && fake.remainingTTL(m, "r") != 0 { // for the rest, see TestRelease_continues_in_the_background
					t.Fatal("the lock is still held")
				}
			})
		})
	}
}

// releaseTimeout is the longest time that a release takes, according to its documentation.
const releaseTimeout = 5 * time.Second

func TestRenew_fails_if_the_lease_ends_before_the_confirmation_arrives(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		fake.latency["renew"] = 2 * time.Second
		lease := acquire(t, m, "r", WithDeadline(time.Now().Add(time.Second)))
		wantErr(t, lease.Renew(t.Context()), ErrNotHeld)
	})
}

func TestRenew_with_a_late_reply_does_not_shorten_the_lease(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
		fake.latency["renew"] = 2 * time.Second
		lease := acquire(t, m, "r")
		slow := make(chan error)
		go func() { slow <- lease.Renew(t.Context()) }()
		pause(time.Second)
		fake.mu.Lock()
		clear(fake.latency)
		fake.mu.Unlock()
		must(t, lease.Renew(t.Context()))

		want := lease.Deadline()
		must(t, <-slow)
		if got := lease.Deadline(); !got.Equal(want) {
			t.Errorf("got the deadline %v; want %v", got, want)
		}
	})
}

// Work under the bound context must not start if the lease is already lost.
func TestBind_returns_a_canceled_context_for_a_lost_lease(t *testing.T) {
	t.Parallel()
	m, server := openEmbedded(t)
	lease := acquire(t, m, "r")
	server.FlushAll()
	wantErr(t, lease.Renew(t.Context()), ErrNotHeld)

	ctx, cancel := lease.Bind(t.Context())
	defer cancel()
	wantErr(t, context.Cause(ctx), ErrLost)
}
