//go:build integration

package e2e

import (
	"context"
	"testing"

	"go.temporal.io/sdk/client"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// sectionCount is how many critical sections a workflow of these tests runs in parallel.
const sectionCount = 16

// startSections starts two worker processes, and a workflow whose activities are sections with this policy.
func startSections(ctx context.Context, t *testing.T, policy interceptors.Policy) (*sectionMonitor, client.WorkflowRun) {
	t.Helper()
	url := redistest.Start(t).URL()
	monitor := newMonitor(t)
	s := newSetup(t, url)
	s.serveWorkflows(t)
	for range 2 { // with few slots, so that one worker cannot take all sections
		workerProcess{RedisURL: url, Queue: s.queue, Monitor: monitor.addr, Slots: 4}.start(t)
	}
	return monitor, s.start(ctx, t, callActivities, calls{N: sectionCount, Options: attempts(unlimited), Policy: policy})
}

func TestCriticalActivitiesRunOneAtATimeInTwoProcesses(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	monitor, run := startSections(ctx, t, interceptors.Critical)
	processes := monitor.releaseOneByOne(ctx, t, sectionCount)
	if len(processes) != 2 {
		t.Errorf("got sections in %d processes; want 2: %v", len(processes), processes)
	}
	must(t, run.Get(ctx, nil))
}

// Proves that the monitor sees an overlap.
func TestActivitiesWithoutTheLockOverlapInTwoProcesses(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	monitor, run := startSections(ctx, t, interceptors.Policy{})
	testinfra.EventuallyContext(ctx, t, "two sections run", func() bool { return len(monitor.entered) >= 2 })
	for range sectionCount {
		running := <-monitor.entered
		running.release(t)
	}
	must(t, run.Get(ctx, nil))
}
