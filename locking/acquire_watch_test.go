package locking

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/outage"
)

// The timeouts of an activity stop while its calls report that they wait for Redis.
func TestAcquire_reports_its_wait_for_Redis_but_not_for_a_holder(t *testing.T) {
	t.Parallel()
	const latency = time.Second
	for name, test := range map[string]struct {
		callersAhead int
		wait, want   time.Duration
	}{
		"alone":                 {want: latency},
		"behind another caller": {callersAhead: 1, wait: time.Minute, want: latency - checkLineEvery},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
				acquire(t, fake.manager(t, Options{}), "r")
				fake.latency["obtain"] = latency
				for range test.callersAhead {
					acquireAsync(t.Context(), m, "r", WithWait(time.Hour))
				}
				synctest.Wait()

				var reported time.Duration
				ctx := outage.WithWatch(t.Context(), func() func() {
					began := time.Now()
					return func() { reported += time.Since(began) }
				})
				_, err := m.Acquire(ctx, "r", WithWait(test.wait))
				wantErr(t, err, ErrNotAcquired)
				if reported != test.want {
					t.Errorf("it reported a wait of %v; want the %v until the first refusal", reported, test.want)
				}
			})
		})
	}
}
