//go:build integration && nightly

package e2e

import (
	"testing"
	"time"

	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/worker"
)

func TestWorkerWithoutRedisPassesItsTasksOnAfterTenSeconds(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	c := newCuttable(t, func(o *worker.Options) { o.Pause.HoldFor = time.Hour })
	c.serve(t, sdkworker.Options{}, succeed)
	c.untilReady(ctx, t)
	must(t, c.run(ctx, t, callActivities, calls{Lock: newID(), Options: attempts(1)}))

	began := time.Now()
	c.cut(ctx, t)
	run := c.start(ctx, t, callActivities, calls{Lock: newID(), Options: attempts(1)})
	c.untilPending(ctx, t, run, "the activity is requeued", pastAttempt(1))
	if outage := time.Since(began); outage < 10*time.Second {
		t.Errorf("an outage of %v has caused a requeue", outage)
	}
	c.proxy.Heal()
	must(t, run.Get(ctx, nil))
}

func TestActivityOfAWorkflowWithoutThePluginIsNotRequeuedEarly(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	c := newCuttable(t, func(o *worker.Options) { o.DefaultPolicy = needsRedis })
	c.serve(t, sdkworker.Options{DisableWorkflowWorker: true}, succeed)
	plain := newPlainSetup(t)
	plain.queue = c.queue
	plain.serveWorkflows(t)
	c.untilReady(ctx, t)

	c.cut(ctx, t)
	run := plain.start(ctx, t, callActivities, calls{Options: attempts(1)})
	plain.untilPending(ctx, t, run, "the attempt has outlasted a brief outage", func(a *pendingActivity) bool {
		if a.GetAttempt() > 1 {
			t.Fatal("the activity was requeued, which shows in its attempt number and backoff")
		}
		return hasWaited(15 * time.Second)(a)
	})
	c.proxy.Heal()
	must(t, run.Get(ctx, nil))
}
