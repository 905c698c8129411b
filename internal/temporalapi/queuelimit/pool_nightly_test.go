//go:build integration && nightly

package queuelimit_test

import (
	"context"
	"testing"
	"time"

	"go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func TestOutage_cancels_nothing_and_running_activities_get_permits_before_their_worker_polls(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	f := newFleet(t, 4, server)
	workers := f.startWorkers(1)
	complete := f.schedule(20)
	f.awaitRunning(4)

	server.Kill()
	f.awaitState(workers, limits.Unavailable, 4)
	f.finish <- struct{}{}
	f.wantStarted(4)

	server.MustRestart(t) // without the permits
	f.await("the next activity starts", func() bool { return f.started.Load() >= 5 })
	f.wantStarted(5)
	if held := f.permitsHeld(); held != 4 {
		t.Errorf("got %d permits; want 4", held)
	}
	complete()
}

func TestRate_of_the_task_queue_applies_beside_the_limit(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 20, redistest.Shared(t))
	f.code = func(context.Context) {}
	f.startWorker(f.id.Name, worker.Options{TaskQueueActivitiesPerSecond: 4})
	began := time.Now()
	f.schedule(24)()
	if took := time.Since(began); took < 3*time.Second { // 6 s, less the bursts of Temporal's partitions
		t.Errorf("24 activities took %v; want 4 a second", took)
	}
}
