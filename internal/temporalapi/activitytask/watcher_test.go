package activitytask

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	enumspb "go.temporal.io/api/enums/v1"
	"go.temporal.io/api/serviceerror"
	workflowpb "go.temporal.io/api/workflow/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/workflow"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// runServer gives the same response to each request about a run.
type runServer struct {
	workflowservice.WorkflowServiceClient
	closedAt *timestamppb.Timestamp // nil: the run is open
	err      error
	requests atomic.Int32
}

func (s *runServer) DescribeWorkflowExecution(
	context.Context, *workflowservice.DescribeWorkflowExecutionRequest, ...grpc.CallOption,
) (*workflowservice.DescribeWorkflowExecutionResponse, error) {
	s.requests.Add(1)
	info := &workflowpb.WorkflowExecutionInfo{CloseTime: s.closedAt}
	return &workflowservice.DescribeWorkflowExecutionResponse{WorkflowExecutionInfo: info}, s.err
}

func watcherOn(server *runServer, heartbeatTimeout time.Duration) *Watcher {
	return NewWatcher(server, activity.Info{WorkflowExecution: workflow.Execution{ID: "order", RunID: "1"}, HeartbeatTimeout: heartbeatTimeout})
}

var errThrottled = serviceerror.NewResourceExhausted(enumspb.RESOURCE_EXHAUSTED_CAUSE_RPS_LIMIT, "namespace rate limit exceeded")

func TestWatchers_of_a_run_share_one_request_in_each_round(t *testing.T) {
	t.Parallel()
	const watchers, rounds = 100, 3
	for name, test := range map[string]struct {
		server   *runServer
		isClosed bool
	}{
		"open":      {server: &runServer{}},
		"throttled": {server: &runServer{err: errThrottled}},
		"closed":    {server: &runServer{closedAt: timestamppb.Now()}, isClosed: true},
		"deleted":   {server: &runServer{err: serviceerror.NewNotFound("no such run")}, isClosed: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var runs Runs
				var told atomic.Int32
				var stops []func()
				for range watchers {
					stops = append(stops, watcherOn(test.server, 0).AfterClose(&runs, func() { told.Add(1) }))
				}
				watcherOn(test.server, 0).AfterClose(&runs, func() { t.Error("a watcher is told after its stop") })()
				<-time.After(rounds*Round + time.Second)
				for _, stop := range stops {
					stop()
				}
				<-time.After(time.Hour)

				var wantTold, wantRequests int32 = 0, rounds
				if test.isClosed {
					wantTold, wantRequests = watchers, 1
				}
				if requests := test.server.requests.Load(); told.Load() != wantTold || requests != wantRequests {
					t.Errorf("%d watchers were told after %d requests; want %d after %d", told.Load(), requests, wantTold, wantRequests)
				}
				if len(runs.watched) > 0 {
					t.Error("the run is not forgotten")
				}
			})
		})
	}
}

func TestWatcher_asks_about_an_overdue_heartbeat_once_in_each_round(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server := &runServer{err: errThrottled}
		stop := watcherOn(server, time.Minute).AfterHeartbeatTimeout(func() { t.Error("a throttled request has ended the attempt") })
		defer stop()
		<-time.After(time.Minute + Round + 10*time.Second)
		if got := server.requests.Load(); got != 2 {
			t.Errorf("got %d requests; want none before the timeout, and then 2", got)
		}
	})
}
