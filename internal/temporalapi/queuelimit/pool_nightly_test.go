//go:build integration && nightly

package queuelimit_test

import (
	"context"
	"sync/atomic"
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
	f.eventually("the next activity starts", func() bool { return f.started.Load() >= 5 })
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

// BenchmarkBacklog reports the share of the time in which permits are in use behind a backlog. Run it with
// -benchtime 1x. The control is one worker with as many slots and no pool. It runs at the same time, so that other
// load affects both alike.
func BenchmarkBacklog(b *testing.B) {
	b.Run("use", func(b *testing.B) { compareWithControl(b, time.Second, 3, false) })
	b.Run("short", func(b *testing.B) { compareWithControl(b, 100*time.Millisecond, 3, false) })
	b.Run("idle", func(b *testing.B) { compareWithControl(b, time.Second, 1, true) })
}

func compareWithControl(b *testing.B, each time.Duration, workers int, besideIdle bool) {
	const concurrency, perWorkflow = 5, 30
	window := min(15*time.Second, 60*each)
	control, pooled := newFleet(b, concurrency, redistest.Shared(b)), newFleet(b, concurrency, redistest.Shared(b))
	var from time.Time
	var busy [2]atomic.Int64
	begin := make(chan struct{})
	for i, f := range []*fleet{control, pooled} {
		f.code = func(context.Context) {
			<-begin
			began := time.Since(from)
			<-time.After(each)
			busy[i].Add(int64(max(min(time.Since(from), window)-max(began, 0), 0)))
		}
	}
	control.startSDKWorker(control.id.Name, worker.Options{MaxConcurrentActivityExecutionSize: concurrency})
	pooled.startWorkers(workers)
	for _, f := range []*fleet{control, pooled} {
		for range 1 + int((window+2*time.Second)/each)*concurrency/perWorkflow {
			f.schedule(perWorkflow)
		}
		f.awaitRunning(concurrency)
	}
	<-time.After(3 * time.Second) // for Temporal to fill its queues

	if besideIdle { // its polls take permits for a second, once in each minute; this window has that second
		pooled.startWorker(pooled.id.Name+"-idle", worker.Options{})
	}
	from = time.Now().Add(time.Second / 2)
	close(begin)
	<-time.After(time.Until(from) + window + 2*each)
	b.ReportMetric(float64(busy[0].Load())/float64(concurrency*window), "control")
	b.ReportMetric(float64(busy[1].Load())/float64(concurrency*window), "pool")
}
