//go:build integration && nightly

package e2e

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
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

// These tests follow the steps of "Moving to another Redis" in docs/deploying.md.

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

func deployOn(t *testing.T, server *redistest.Server, queue string) (_ *setup, stop func()) {
	t.Helper()
	s := newSetup(t, server.URL(), func(o *worker.Options) {
		o.ExternalPayloads.MinBytes, o.FlushTimeout = 1024, time.Second
	})
	s.queue = queue
	w := s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(passPayloads)
		register(r, "newPayload", func(context.Context, string) (string, error) { return strings.Repeat(newID(), 100), nil })
	})
	return s, w.Stop
}

// startFromBackupOf starts a server with a snapshot of another one.
func startFromBackupOf(t *testing.T, old *redistest.Server) *redistest.Server {
	t.Helper()
	file := filepath.Join(t.TempDir(), "dump.rdb")
	must(t, exec.CommandContext(t.Context(), "redis-cli", "-u", old.URL(), "--rdb", file).Run())
	return redistest.Start(t, redistest.WithConfig("dir", filepath.Dir(file)), redistest.WithConfig("dbfilename", filepath.Base(file)))
}

func TestMovingToAnotherRedisBreaksNoWorkflow(t *testing.T) {
	t.Parallel()
	for _, way := range []string{"failover", "backup"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			ctx, old, queue := testContext(t), redistest.Start(t), newID()
			before, stopOld := deployOn(t, old, queue)
			var runs []client.WorkflowRun
			for i := range 16 {
				runs = append(runs, before.start(ctx, t, passPayloads, fmt.Sprint(i%12)))
			}
			admin := old.ControlClient(t)
			testinfra.EventuallyContext(ctx, t, "there are payloads", func() bool { return len(admin.Keys(ctx, "*:payloads:*").Val()) > 24 })

			var after *setup
			if way == "failover" {
				next := redistest.Start(t, redistest.WithConfig("replicaof", "127.0.0.1", strconv.Itoa(old.Port())))
				awaitReplication(ctx, t, old, "state=online")
				must(t, admin.Do(ctx, "failover", "to", "127.0.0.1", next.Port(), "timeout", 5000).Err())
				awaitReplication(ctx, t, next, "role:master")
				after, _ = deployOn(t, next, queue)
				<-time.After(3 * time.Second) // old and new workers overlap
				stopOld()
			} else {
				stopOld()
				after, _ = deployOn(t, startFromBackupOf(t, old), queue)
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

func awaitReplication(ctx context.Context, t *testing.T, server *redistest.Server, text string) {
	t.Helper()
	admin := server.ControlClient(t)
	testinfra.EventuallyContext(ctx, t, text, func() bool { return strings.Contains(admin.Info(ctx, "replication").Val(), text) })
}
