package history

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	enumspb "go.temporal.io/api/enums/v1"
	historypb "go.temporal.io/api/history/v1"
	"go.temporal.io/api/serviceerror"
	workflowpb "go.temporal.io/api/workflow/v1"
	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/timestamppb"
)

var errThrottled = serviceerror.NewResourceExhausted(enumspb.RESOURCE_EXHAUSTED_CAUSE_RPS_LIMIT, "namespace rate limit exceeded")

// busyServer throttles all long polls, and other requests until acceptsAt.
type busyServer struct {
	workflowservice.WorkflowServiceClient
	acceptsAt, closesAt time.Time
	requests            atomic.Int64
}

func (s *busyServer) GetWorkflowExecutionHistory(
	_ context.Context, r *workflowservice.GetWorkflowExecutionHistoryRequest, _ ...grpc.CallOption,
) (*workflowservice.GetWorkflowExecutionHistoryResponse, error) {
	s.requests.Add(1)
	if r.GetWaitNewEvent() || time.Now().Before(s.acceptsAt) {
		return nil, errThrottled
	}
	history := new(historypb.History)
	if !time.Now().Before(s.closesAt) {
		history.Events = []*historypb.HistoryEvent{{EventType: enumspb.EVENT_TYPE_WORKFLOW_EXECUTION_COMPLETED}}
	}
	return &workflowservice.GetWorkflowExecutionHistoryResponse{History: history}, nil
}

func (s *busyServer) DescribeWorkflowExecution(
	context.Context, *workflowservice.DescribeWorkflowExecutionRequest, ...grpc.CallOption,
) (*workflowservice.DescribeWorkflowExecutionResponse, error) {
	if time.Now().Before(s.acceptsAt) {
		return nil, errThrottled
	}
	return &workflowservice.DescribeWorkflowExecutionResponse{WorkflowExecutionInfo: &workflowpb.WorkflowExecutionInfo{CloseTime: timestamppb.Now()}}, nil
}

func TestCloseEvent_is_delayed_by_throttling_but_not_dropped(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		throttledFor, closesAfter time.Duration
		wantEvent                 bool
		mostRequests              int64
	}{
		"only long polls":       {closesAfter: 100 * time.Millisecond, wantEvent: true, mostRequests: 2},
		"all reads for an hour": {throttledFor: time.Hour, wantEvent: true, mostRequests: 4000},
		"the run closes later":  {throttledFor: time.Minute, closesAfter: 70 * time.Second, wantEvent: true, mostRequests: 100},
		"the run stays open":    {closesAfter: time.Hour, mostRequests: 20},
	} {
		synctest.Test(t, func(t *testing.T) {
			server := &busyServer{acceptsAt: time.Now().Add(test.throttledFor), closesAt: time.Now().Add(test.closesAfter)}
			event, err := NewReader().CloseEvent(t.Context(), server, Run{})
			if (event != nil) != test.wantEvent || (err == nil) != test.wantEvent || server.requests.Load() > test.mostRequests {
				t.Errorf("%s: got %v, %v after %d requests; want %+v", name, event, err, server.requests.Load(), test)
			}
		})
	}
}

func TestHasClosed_waits_for_the_rate_limit_without_delaying_close_events(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		reader, start := NewReader(), time.Now()
		var all sync.WaitGroup
		for range maxRetrying {
			all.Go(func() {
				if !reader.HasClosed(t.Context(), &busyServer{acceptsAt: start.Add(time.Minute)}, Run{}) {
					t.Error("the run counts as open")
				}
			})
		}
		_, err := reader.CloseEvent(t.Context(), &busyServer{acceptsAt: start.Add(time.Second)}, Run{})
		if took := time.Since(start); err != nil || took > 3*time.Second {
			t.Errorf("got %v after %v; want the close event after about a second", err, took)
		}
		all.Wait()
	})
}

func TestReader_bounds_delayed_reads_and_their_requests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const room, reads = 100, 103
		reader, server := NewReader(), &busyServer{acceptsAt: time.Now().Add(time.Minute)}
		reader.histories.delayed.Store(maxDelayed - room)
		var found atomic.Int64
		var all sync.WaitGroup
		for range reads {
			all.Go(func() {
				if _, err := reader.CloseEvent(t.Context(), server, Run{}); err == nil {
					found.Add(1)
				}
			})
		}
		all.Wait()
		if found.Load() != room || server.requests.Load() > 1000 || reader.histories.delayed.Load() != maxDelayed-room {
			t.Errorf("found %d ends with %d requests, and %d count as delayed; want %d with at most 1,000, and the count from before",
				found.Load(), server.requests.Load(), reader.histories.delayed.Load(), room)
		}
	})
}
