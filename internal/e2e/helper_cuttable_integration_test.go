//go:build integration

package e2e

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
	"github.com/compozy/temporal-redis/worker"
)

// tight is a timeout that the waits of these tests outlast. An attempt asks for more time when half of its timeout is over,
// and Temporal has to answer two requests in the other half, even on a busy machine.
const tight = 8 * time.Second

// beyondTight is the length of an outage that exceeds the timeouts of tightAttempt.
const beyondTight = tight + 2*time.Second

// tightAttempt returns options for one attempt with tight timeouts.
func tightAttempt() workflow.ActivityOptions {
	return workflow.ActivityOptions{
		StartToCloseTimeout:    tight,
		ScheduleToCloseTimeout: tight + time.Second,
		RetryPolicy:            &temporal.RetryPolicy{MaximumAttempts: 1},
	}
}

// cuttable is a setup whose connection to Redis the test can cut.
type cuttable struct {
	*setup
	proxy     *faultproxy.Proxy
	directURL string // of its Redis, past the proxy
	log       *telemetrytest.Log
}

func newCuttable(t *testing.T, options ...option) *cuttable {
	t.Helper()
	server := redistest.Shared(t)
	c := &cuttable{proxy: faultproxy.Start(t, server.Addr()), directURL: server.URL(), log: new(telemetrytest.Log)}
	own := func(o *worker.Options) {
		o.Logger = slog.New(slog.NewTextHandler(c.log, nil))
		o.FlushTimeout = time.Second // workers stop in outages
	}
	c.setup = newSetup(t, "redis://"+c.proxy.Addr(), append([]option{own, withoutRedisRetries}, options...)...)

	t.Cleanup(func() { // for the events that are left
		c.proxy.Heal()
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		testinfra.EventuallyContext(ctx, t, "the events are sent", func() bool { return c.plugin.Flush(ctx) == nil })
	})
	return c
}

// cut starts an outage, and waits until the worker has noticed it.
func (c *cuttable) cut(ctx context.Context, t *testing.T) {
	t.Helper()
	c.proxy.ResetCommands()
	c.untilNotReady(ctx, t)
}
