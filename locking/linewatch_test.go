package locking

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/outage"
)

func TestAcquire_in_line_is_a_slow_call_only_while_Redis_hangs(t *testing.T) {
	t.Parallel()
	const callers = 20
	for name, test := range map[string]struct {
		latency    time.Duration
		permits    int
		wantSlow   int32
		wantInLine int32 // at the end
	}{
		"a line that moves":      {latency: 30 * time.Millisecond, permits: 1000},
		"a line that moves less": {latency: 190 * time.Millisecond, permits: 1000, wantInLine: callers - 6},
		"a line behind a holder": {latency: 30 * time.Millisecond, permits: 1},
		"a Redis that hangs":     {latency: time.Second, permits: 1000, wantSlow: callers, wantInLine: callers - 1},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, fake *fakeMasters, m *Manager) {
				fake.latency["obtain"] = test.latency
				var slow, inLine atomic.Int32
				ctx := outage.WithWatch(t.Context(), func() func() {
					return outage.IfSlow(250*time.Millisecond, func(<-chan struct{}) { slow.Add(1) })
				})
				ctx = outage.WithLineWatch(ctx, func() func() {
					inLine.Add(1)
					return func() { inLine.Add(-1) }
				})
				for range callers {
					acquireAsync(ctx, m, "r", WithPlaces(test.permits), WithWait(time.Minute))
				}
				for _, d := range []time.Duration{400 * time.Millisecond, 550 * time.Millisecond, 200 * time.Millisecond} {
					pause(d)
					if got := slow.Load(); got != test.wantSlow {
						t.Errorf("got %d slow calls; want %d", got, test.wantSlow)
					}
				}
				if got := inLine.Load(); got != test.wantInLine {
					t.Errorf("%d calls count as waiting for Redis in line; want %d", got, test.wantInLine)
				}
			})
		})
	}
}
