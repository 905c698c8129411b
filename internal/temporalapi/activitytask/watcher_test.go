package activitytask

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	enumspb "go.temporal.io/api/enums/v1"
	historypb "go.temporal.io/api/history/v1"
	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/workflow"
	"google.golang.org/grpc"
)

// runServer gives the same response to each request about a run.
type runServer struct {
	workflowservice.WorkflowServiceClient
	last     *historypb.HistoryEvent // nil: none
	err      error
	requests atomic.Int32
}

func (s *runServer) GetWorkflowExecutionHistory(
	context.Context, *workflowservice.GetWorkflowExecutionHistoryRequest, ...grpc.CallOption,
) (*workflowservice.GetWorkflowExecutionHistoryResponse, error) {
	s.requests.Add(1)
	events := new(historypb.History)
	if s.last != nil {
		events.Events = append(events.Events, s.last)
	}
	return &workflowservice.GetWorkflowExecutionHistoryResponse{History: events}, s.err
}

func (s *runServer) DescribeWorkflowExecution(
	context.Context, *workflowservice.DescribeWorkflowExecutionRequest, ...grpc.CallOption,
) (*workflowservice.DescribeWorkflowExecutionResponse, error) {
	s.requests.Add(1)
	return nil, s.err
}

func watcherOn(server *runServer, heartbeatTimeout time.Duration) *Watcher {
	return NewWatcher(server, activity.Info{WorkflowExecution: workflow.Execution{ID: "order", RunID: "1"}, HeartbeatTimeout: heartbeatTimeout})
}

var errThrottled = serviceerror.NewResourceExhausted(enumspb.RESOURCE_EXHAUSTED_CAUSE_RPS_LIMIT, "namespace rate limit exceeded")

func TestWatchers_of_a_run_share_one_request_in_each_round(t *testing.T) {
	t.Parallel()
	const watchers, rounds = 100, 3
	continued := &historypb.HistoryEvent{
		EventType: enumspb.EVENT_TYPE_WORKFLOW_EXECUTION_CONTINUED_AS_NEW,
		Attributes: &historypb.HistoryEvent_WorkflowExecutionContinuedAsNewEventAttributes{
			WorkflowExecutionContinuedAsNewEventAttributes: &historypb.WorkflowExecutionContinuedAsNewEventAttributes{NewExecutionRunId: "2"},
		},
	}
	for name, test := range map[string]struct {
		server   *runServer
		isClosed bool
	}{
		"open":             {server: &runServer{}},
		"paused":           {server: &runServer{last: &historypb.HistoryEvent{EventType: enumspb.EVENT_TYPE_WORKFLOW_EXECUTION_PAUSED}}},
		"throttled":        {server: &runServer{err: errThrottled}},
		"terminated":       {server: &runServer{last: &historypb.HistoryEvent{EventType: enumspb.EVENT_TYPE_WORKFLOW_EXECUTION_TERMINATED}}, isClosed: true},
		"continued as new": {server: &runServer{last: continued}, isClosed: true},
		"deleted":          {server: &runServer{err: serviceerror.NewNotFound("no such run")}, isClosed: true},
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
				<-time.After(rounds*round + time.Second)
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
		<-time.After(time.Minute + round + 10*time.Second)
		if got := server.requests.Load(); got != 2 {
			t.Errorf("got %d requests; want none before the timeout, and then 2", got)
		}
	})
}
