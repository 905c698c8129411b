//go:build integration

package e2e

import (
	"context"
	"errors"
	"testing"

	"go.temporal.io/sdk/activity"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/redisstate"
)

// critical calls an activity that takes the lock.
var critical = calls{Options: attempts(0), Policy: interceptors.Critical}

// The SDK's Stop returns while activities still run. With the plugin, it waits until the server
// has their results, and they keep Redis and their lock until then.
func TestStopWaitsForRunningActivities(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	url := redistest.Start(t).URL()
	s, other := newSetup(t, url, nil), newSetup(t, url, nil)
	other.queue = s.queue
	other.serveWorkflows(t)
	entered, stopped := make(chan struct{}), make(chan struct{})
	result := make(chan error, 1)
	step := func(ctx context.Context) error {
		close(entered)
		<-activity.GetWorkerStopChannel(ctx) // the stop has begun
		lease, ok := locking.FromContext(ctx)
		if !ok {
			result <- errors.New("no lease")
			return nil
		}
		select {
		case <-stopped:
			result <- errors.New("Stop returned while the activity ran")
			return nil
		default:
		}
		// ctx may have ended by now, so the activity finishes its work with another context.
		_, err := activities.SaveConfigs(context.WithoutCancel(ctx), redisstate.Entry{ID: "late", Value: stepConfig{"saved"}})
		result <- errors.Join(err, context.Cause(lease.Context()))
		return nil
	}
	w := s.serve(t, sdkworker.Options{DisableWorkflowWorker: true}, step)
	run := other.start(ctx, t, callActivities, critical)
	<-entered
	w.Stop()
	s.client.Close() // as at the end of the process
	close(stopped)
	select {
	case err := <-result:
		if err != nil {
			t.Errorf("the activity got %v; want no error", err)
		}
	default:
		t.Error("Stop returned before the activity ended")
	}
	if err := run.Get(ctx, nil); err != nil { // a second attempt would fail
		t.Error(err)
	}
}

func TestOneClientServesSeveralWorkers(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Start(t).URL(), nil)
	startWorker := func() sdkworker.Worker {
		return s.serve(t, sdkworker.Options{}, func(context.Context) error { return nil })
	}
	first := startWorker()
	startWorker()
	must(t, s.start(ctx, t, callActivities, critical).Get(ctx, nil))
	first.Stop() // the other worker continues, and Redis stays open
	must(t, s.start(ctx, t, callActivities, critical).Get(ctx, nil))
}

// A process without a worker publishes the events of its client before it ends.
func TestCloseOfAPluginWithoutWorkersFlushesEvents(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	server := redistest.Start(t)
	watcher := newSetup(t, server.URL(), nil)
	s := newSetup(t, server.URL(), nil)
	run := s.start(ctx, t, callActivities, critical) // no worker: it stays PENDING
	must(t, s.client.TerminateWorkflow(ctx, run.GetID(), "", "enough"))
	must(t, s.plugin.Close(ctx))
	events := watcher.watch(ctx, t, run.GetID())()
	if len(events) != 2 || events[0].Status != "PENDING" || events[1].Status != "FAILED" || events[1].RunID != run.GetRunID() || !events[1].Final {
		t.Errorf("got the events %+v; want PENDING and a final FAILED", events)
	}
}
