//go:build integration

package e2e

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"go.temporal.io/api/workflowservice/v1"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/worker"
)

func TestCloseEndsTheQueriesForHowWorkflowsEnded(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Shared(t).URL(), func(o *worker.Options) { o.FlushTimeout, o.DrainTimeout = 200*time.Millisecond, time.Second })
	var open atomic.Int32
	s.beforeRequests(t, func(ctx context.Context, request any) error {
		if query, ok := request.(*workflowservice.GetWorkflowExecutionHistoryRequest); ok && query.GetWaitNewEvent() {
			open.Add(1)
			defer open.Add(-1)
			<-ctx.Done()
		}
		return nil
	})
	w := s.serveHolds(t, sdkworker.Options{WorkflowPanicPolicy: sdkworker.FailWorkflow}, succeed)
	s.start(ctx, t, callActivities, calls{Options: attempts(withSpare)})
	testinfra.EventuallyContext(ctx, t, "the query hangs", func() bool { return open.Load() > 0 })
	w.Stop()
	if err := s.plugin.Close(ctx); err != nil || open.Load() > 0 {
		t.Errorf("got %v, and %d queries are still open; want neither", err, open.Load())
	}
}
