package locking

import (
	"context"
	"errors"
	"testing"
	"time"
)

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
