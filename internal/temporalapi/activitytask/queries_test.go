package activitytask

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	enumspb "go.temporal.io/api/enums/v1"
	workflowpb "go.temporal.io/api/workflow/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"google.golang.org/grpc"
)

// cancelingServer has a canceled activity for some time. Its responses are 100 ms old when they arrive.
type cancelingServer struct {
	runServer
	from, to time.Time
}

func (s *cancelingServer) DescribeWorkflowExecution(
	context.Context, *workflowservice.DescribeWorkflowExecutionRequest, ...grpc.CallOption,
) (*workflowservice.DescribeWorkflowExecutionResponse, error) {
	s.requests.Add(1)
	described := new(workflowservice.DescribeWorkflowExecutionResponse)
	if now := time.Now(); now.After(s.from) && now.Before(s.to) {
		described.PendingActivities = []*workflowpb.PendingActivityInfo{{State: enumspb.PENDING_ACTIVITY_STATE_CANCEL_REQUESTED}}
	}
	<-time.After(100 * time.Millisecond)
	return described, nil
}

func TestQueries_share_only_requests_from_after_a_wait_began(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server := &cancelingServer{from: time.Now().Add(time.Millisecond), to: time.Now().Add(25 * time.Second)}
		var shared Queries
		await := func() error {
			return shared.AwaitCanceled(t.Context(), NewWatcher(server, activity.Info{}), func(open []Canceled) bool { return len(open) == 0 })
		}
		var waiters sync.WaitGroup
		waiters.Go(func() { _ = await() }) // its request is in flight during the cancellation
		for range 100 {
			<-time.After(10 * time.Millisecond)
			waiters.Go(func() {
				if err := await(); err != nil || time.Now().Before(server.to) || time.Since(server.to) > 3*time.Second {
					t.Errorf("got %v, %v after the activity has closed; want nil soon after", err, time.Since(server.to))
				}
			})
		}
		waiters.Wait()
		if got := server.requests.Load(); got > 40 || len(shared.queries) > 0 {
			t.Errorf("got %d requests, and %d runs are left; want about as many as for one waiter, and none", got, len(shared.queries))
		}
	})
}
