//go:build integration && nightly

package e2e

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	workflowpb "go.temporal.io/api/workflow/v1"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/worker"
)

// newGatedSetup has a task queue whose workers do not poll while Redis is down.
func newGatedSetup(t *testing.T, server *redistest.Server) *setup {
	t.Helper()
	queue := newID()
	s := newSetup(t, server.URL(), func(o *worker.Options) { o.GatedTaskQueues = []string{queue} })
	s.queue = queue
	return s
}

// The time that a retry waits at the gate does not count towards the activity's
// schedule-to-close time-out, even if the attempt before it failed in the author's code.
func TestTimeAtTheGateDoesNotCountAfterAFailedAttempt(t *testing.T) {
	t.Parallel()
	const limit = 6 * time.Second
	ctx, server := testContext(t), redistest.Start(t)
	s := newGatedSetup(t, server)
	var entered atomic.Int32
	fail := make(chan struct{})
	// So that the worker does not poll while the first attempt runs.
	one := sdkworker.Options{MaxConcurrentActivityExecutionSize: 1}
	s.serve(t, one, func(ctx context.Context) error {
		if entered.Add(1) > 1 {
			return nil
		}
		select {
		case <-fail:
		case <-ctx.Done():
		}
		return temporal.NewApplicationError("as planned", "Planned")
	})
	run := s.start(ctx, t, callActivities, calls{Config: s.save(ctx, t, anyConfig)[0], Options: workflow.ActivityOptions{
		ScheduleToCloseTimeout: limit, RetryPolicy: &temporal.RetryPolicy{InitialInterval: 10 * time.Millisecond, MaximumAttempts: 3},
	}})
	eventually(ctx, t, "the first attempt runs", func() bool { return entered.Load() == 1 })
	server.Kill()
	eventually(ctx, t, "the worker notices the outage", func() bool { return !s.ready(t) })
	close(fail)
	failed := time.Now()
	s.untilPending(ctx, t, run, "the second attempt has waited for longer than the time-out", func(a *workflowpb.PendingActivityInfo) bool {
		return a.GetAttempt() == 2 && time.Since(failed) > limit+time.Second
	})
	server.MustRestart(t)
	if err := run.Get(ctx, nil); err != nil || entered.Load() != 2 {
		t.Errorf("got %v after %d attempts; want success after 2", err, entered.Load())
	}
}
