//go:build integration && nightly

package e2e

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/worker"
)

// These tests run the commands of docs/sentinel-and-cluster.md#move-to-another-redis, on the files in deploy/redis.

// passPayloads holds a lock, and passes a new large payload from each step to the next, until it gets a signal.
func passPayloads(ctx workflow.Context, name string) error {
	ctx = workflow.WithStartToCloseTimeout(ctx, 20*time.Second)
	return temporalredis.RunLocked(ctx, name, func(ctx workflow.Context) error {
		var payload string
		for isLast := false; !isLast; {
			isLast, _ = workflow.GetSignalChannel(ctx, "end").ReceiveWithTimeout(ctx, time.Second, nil)
			if err := workflow.ExecuteActivity(ctx, "newPayload", payload).Get(ctx, &payload); err != nil {
				return err
			}
		}
		return nil
	})
}

// payloadWorker is a worker for passPayloads.
type payloadWorker struct {
	*setup
	hasRunActivity atomic.Bool
}

func deployOn(t *testing.T, server *redistest.Server, queue string) (_ *payloadWorker, stop func()) {
	t.Helper()
	s := newSetup(t, server.URLFor("worker", "SECRET"), func(o *worker.Options) {
		o.ExternalPayloads.MinBytes, o.FlushTimeout = 1024, time.Second
	})
	s.queue = queue
	deployed := &payloadWorker{setup: s}
	w := s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(passPayloads)
		register(r, "newPayload", func(context.Context, string) (string, error) {
			deployed.hasRunActivity.Store(true)
			return strings.Repeat(newID(), 100), nil
		})
	})
	return deployed, w.Stop
}

func TestMovingToAnotherRedisBreaksNoWorkflow(t *testing.T) {
	t.Parallel()
	for _, way := range []string{"failover", "backup"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			ctx, old, queue := testContext(t), startAsDeployed(t, t.TempDir()), newID()
			before, stopOld := deployOn(t, old, queue)
			var runs []client.WorkflowRun
			for i := range 16 {
				runs = append(runs, before.start(ctx, t, passPayloads, fmt.Sprint(i%12)))
			}
			admin := old.ControlClient(t)
			testinfra.EventuallyContext(ctx, t, "there are payloads", func() bool { return len(admin.Keys(ctx, "*:payloads:*").Val()) > 24 })

			var after *payloadWorker
			if way == "failover" {
				after, _ = deployOn(t, moveByFailover(ctx, t, old), queue)
				testinfra.EventuallyContext(ctx, t, "the new worker runs an activity beside the old one", after.hasRunActivity.Load)
				stopOld()
			} else {
				stopOld()
				after, _ = deployOn(t, moveByBackup(ctx, t, old), queue)
			}

			for _, run := range runs {
				must(t, after.client.SignalWorkflow(ctx, run.GetID(), "", "end", nil))
			}
			for _, run := range runs {
				must(t, run.Get(ctx, nil))
			}
			must(t, admin.Do(ctx, "replicaof", "no", "one").Err()) // lets the old plugin close without losing events
		})
	}
}
