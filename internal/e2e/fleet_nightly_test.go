//go:build integration && nightly

package e2e

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"
	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

const (
	fleetPermits = 2
	fleetWork    = 3 * time.Second // on average
)

// workBehind runs the activity with the name of a kind of limit, behind such a limit.
func workBehind(ctx workflow.Context, kind, limitedQueue string) error {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
		StartToCloseTimeout: time.Minute,
		RetryPolicy:         &temporal.RetryPolicy{MaximumAttempts: 1},
	})
	work := func(ctx workflow.Context) error {
		return workflow.ExecuteActivity(ctx, kind, workflow.GetInfo(ctx).WorkflowStartTime).Get(ctx, nil)
	}
	switch kind {
	case "WithLimit":
		return work(interceptors.WithLimit(ctx, kind, fleetPermits))
	case "RunLimited":
		return interceptors.RunLimited(ctx, kind, fleetPermits, work)
	}
	return work(workflow.WithTaskQueue(ctx, limitedQueue))
}

// limitedWork records the activities behind one limit.
type limitedWork struct {
	started atomic.Int32 // workflows

	mu                  sync.Mutex
	waits               []time.Duration
	running, maxRunning int
}

func (w *limitedWork) run(_ context.Context, since time.Time) error {
	w.mu.Lock()
	w.waits = append(w.waits, time.Since(since).Round(time.Second))
	w.running++
	w.maxRunning = max(w.maxRunning, w.running)
	w.mu.Unlock()

	<-time.After(backoff.Jitter(fleetWork))
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running--
	return nil
}

// Each caller starts its next workflow when the last one has completed. Even in strict order, a wait takes over a minute,
// so waiting activities are requeued and move between workers. The test is not parallel, because it has many workers.
func TestThirtyWorkersTakeTurns(t *testing.T) {
	const workers, callers, workflows = 30, 45, 200
	const strictWait = (callers - fleetPermits) * fleetWork / fleetPermits
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Minute)
	defer cancel()
	redisURL, queue, limitedQueue := redistest.Start(t).URL(), newID(), newID()
	kinds := map[string]*limitedWork{"WithLimit": {}, "RunLimited": {}, "QueueLimits": {}}
	for range workers {
		s := newSetup(t, redisURL, limitingQueue(limitedQueue, fleetPermits))
		for _, name := range []string{queue, limitedQueue} {
			s.queue = name
			s.startWorker(t, sdkworker.Options{DisableWorkflowWorker: name == limitedQueue}, func(r sdkworker.Registry) {
				if name == queue {
					r.RegisterWorkflow(workBehind)
				}
				for kind, work := range kinds {
					register(r, kind, work.run)
				}
			})
		}
	}

	starter := newPlainSetup(t).client
	var all errgroup.Group
	for kind, work := range kinds {
		for range callers {
			all.Go(func() (err error) {
				for err == nil && work.started.Add(1) <= workflows {
					var run client.WorkflowRun
					run, err = starter.ExecuteWorkflow(ctx, client.StartWorkflowOptions{TaskQueue: queue}, workBehind, kind, limitedQueue)
					if err == nil {
						err = run.Get(ctx, nil)
					}
				}
				return err
			})
		}
	}
	must(t, all.Wait())

	for kind, work := range kinds {
		slices.Sort(work.waits)
		longest := slices.Max(work.waits)
		t.Logf("%s: median wait %v, longest %v; %v in strict order", kind, work.waits[len(work.waits)/2], longest, strictWait)
		if len(work.waits) != workflows || work.maxRunning != fleetPermits {
			t.Errorf("%s: got %d activities, %d concurrently; want %d and %d", kind, len(work.waits), work.maxRunning, workflows, fleetPermits)
		}
		isOrderedByTemporal := kind == "QueueLimits" // the partitions of a task queue have no common order
		if longest < time.Minute || (longest > 4*strictWait && !isOrderedByTemporal) {
			t.Errorf("%s: want a longest wait between a minute and %v", kind, 4*strictWait)
		}
	}
}
