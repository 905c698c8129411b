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
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// critical calls an activity that takes the lock.
var critical = calls{Options: attempts(unlimited), Policy: interceptors.Critical}

// The SDK's Stop returns while activities still run. With the plugin, it waits until the server
// has their results, and they keep Redis and their lock until then.
func TestStopWaitsForRunningActivities(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	url := redistest.Start(t).URL()
	s := newSetup(t, url)
	other := newSetup(t, url)
	other.queue = s.queue
	other.serveWorkflows(t)
	entered := make(chan struct{})
	stopped := make(chan struct{})
	workThroughTheStop := func(ctx context.Context) error {
		close(entered)
		<-activity.GetWorkerStopChannel(ctx) // the stop has begun
		lease, ok := locking.FromContext(ctx)
		if !ok {
			return errors.New("no lease")
		}
		select {
		case <-stopped:
			return errors.New("Stop returned while the activity ran")
		default:
		}
		// ctx may be done by now, so the activity finishes its work with another context.
		_, err := activities.SaveConfigs(context.WithoutCancel(ctx), redisstate.Entry{ID: "late", Value: stepConfig{"saved"}})
		return errors.Join(err, context.Cause(lease.Context()))
	}
	result := make(chan error, 1)
	step := func(ctx context.Context) error {
		result <- workThroughTheStop(ctx)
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
	s := newSetup(t, redistest.Start(t).URL())
	startWorker := func() sdkworker.Worker {
		return s.serve(t, sdkworker.Options{}, succeed)
	}
	first := startWorker()
	startWorker()
	must(t, s.run(ctx, t, callActivities, critical))
	first.Stop() // the other worker continues, and Redis stays open
	must(t, s.run(ctx, t, callActivities, critical))
}

// A process without a worker publishes the events of its client before it ends.
func TestCloseOfAPluginWithoutWorkersFlushesEvents(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	server := redistest.Start(t)
	watcher := newSetup(t, server.URL())
	s := newSetup(t, server.URL())
	run := s.start(ctx, t, callActivities, critical) // no worker: it stays PENDING
	must(t, s.client.TerminateWorkflow(ctx, run.GetID(), "", "enough"))
	must(t, s.plugin.Close(ctx))
	events := watcher.events(ctx, t, run.GetID())
	if len(events) != 2 {
		t.Fatalf("got the events %+v; want two", events)
	}
	first, last := events[0], events[1]
	if first.Status != notifier.StatusPending || last.Status != notifier.StatusFailed || !last.Final || last.RunID != run.GetRunID() {
		t.Errorf("got the events %+v; want PENDING and a final FAILED of the run", events)
	}
}

// A program can give one instance of the plugin to the client and another to the worker.
func TestTwoInstancesOfThePluginActAsOne(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	url := redistest.Start(t).URL()
	actIsCritical := func(o *worker.Options) { o.Policies = map[string]interceptors.Policy{"act": interceptors.Critical} }
	s := newSetup(t, url, actIsCritical)
	second := newSetup(t, url, actIsCritical)
	other := newSetup(t, url)
	var code failing
	s.serve(t, sdkworker.Options{Plugins: []sdkworker.Plugin{second.plugin}}, code.act)
	run := s.start(ctx, t, callActivities, calls{Options: attempts(2), Config: s.saveAnyConfig(ctx, t)})
	code.wantRuns(ctx, t, run, 2)

	conflicting := sdkworker.New(s.client, s.queue, sdkworker.Options{Plugins: []sdkworker.Plugin{other.plugin}})
	if err := conflicting.Start(); err == nil {
		t.Error("the worker starts with a second instance that has other policies; want an error")
	}
}
