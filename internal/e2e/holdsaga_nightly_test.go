//go:build integration && nightly

package e2e

import (
	"testing"
	"time"

	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

// The refund has one attempt, and timeouts that are far shorter than its wait.
func TestRefundWaitsUntilAMinuteAfterTheCancellation(t *testing.T) {
	t.Parallel()
	short := attempts(1)
	short.StartToCloseTimeout, short.HeartbeatTimeout = 15*time.Second, 10*time.Second
	bounded := short
	bounded.ScheduleToCloseTimeout = 20 * time.Second
	for name, test := range map[string]struct {
		saga     saga
		onClient bool
	}{
		"scheduled immediately":     {saga{Refund: bounded}, true},
		"scheduled later":           {saga{Refund: bounded, Delay: 30 * time.Second}, true},
		"plugin on the worker only": {saga{Refund: short}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			var o sdkworker.Options
			s := newSetupOn(t, test.onClient, client.Options{}, &o)
			run := s.startSaga(ctx, t, o, test.saga)
			canceled := time.Now()
			testinfra.EventuallyContext(ctx, t, "the refund runs", run.hasRefunded.Load)
			if waited := time.Since(canceled); waited < 59*time.Second || waited > 70*time.Second {
				t.Errorf("the refund has started %v after the cancellation; want a minute", waited)
			}
			run.endCharge()
			must(t, run.Get(ctx, nil))
		})
	}
}
