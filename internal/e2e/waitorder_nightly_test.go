//go:build integration && nightly

package e2e

import (
	"context"
	"errors"
	"testing"
	"time"

	"go.temporal.io/api/enums/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/locking"
)

// stuckLine holds the lock that is named after the task queue, until further waiters are requeued for half a minute.
func (s *setup) stuckLine(ctx context.Context, t *testing.T) (_ *locking.Lease, near client.WorkflowRun) {
	t.Helper()
	lease := s.hold(ctx, t, s.queue)
	options := attempts(unlimited) // a busy server loses some of the tasks that it dispatches together
	options.StartToCloseTimeout = 5 * time.Second
	near = s.start(ctx, t, runJobs, jobsLike(job{Name: "near", Lock: s.queue, Options: &options}, 10))
	s.untilAll(ctx, t, near, 10, hasWaited(8*time.Second))
	return lease, near
}

// The waiters far back are requeued while the lock is stuck. When it is released, more than their schedule-to-start
// timeout has passed since then.
func TestWokenWaitersKeepTheirScheduleToStartTimeout(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	var order starts
	s.serveJobs(t, sdkworker.Options{}, order.note)
	options := attempts(1)
	options.ScheduleToStartTimeout = 12 * time.Second

	lease, near := s.stuckLine(ctx, t)
	far := s.start(ctx, t, runJobs, jobsLike(job{Name: "far", Lock: s.queue, Options: &options}, 5))
	s.untilAll(ctx, t, far, 5, pastAttempt(1))
	<-time.After(options.ScheduleToStartTimeout + time.Second)
	must(t, lease.Release(ctx))
	must(t, errors.Join(near.Get(ctx, nil), far.Get(ctx, nil)))
}

func TestWaiterThatAnOperatorHasPausedIsNotWoken(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL())
	var order starts
	s.serveJobs(t, sdkworker.Options{}, order.note)

	lease, near := s.stuckLine(ctx, t)
	paused := s.start(ctx, t, runJobs, []job{{Name: "paused", Lock: s.queue, Options: &compozyOptions}})
	s.untilAll(ctx, t, paused, 1, pastAttempt(1))
	_, err := s.client.WorkflowService().PauseActivity(ctx, &workflowservice.PauseActivityRequest{
		Namespace: "default", Execution: executionOf(paused), Activity: &workflowservice.PauseActivityRequest_Type{Type: "job"},
	})
	must(t, err)
	behind := s.start(ctx, t, runJobs, []job{{Name: "behind", Lock: s.queue}})
	s.untilAll(ctx, t, behind, 1, pastAttempt(1))

	must(t, lease.Release(ctx))
	must(t, errors.Join(near.Get(ctx, nil), behind.Get(ctx, nil)))
	if len(s.pending(ctx, t, paused, inState(enums.PENDING_ACTIVITY_STATE_PAUSED))) != 1 {
		t.Errorf("the activity is no longer paused; these have run: %v", order.all())
	}
}
