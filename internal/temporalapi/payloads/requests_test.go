package payloads

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	commandpb "go.temporal.io/api/command/v1"
	commonpb "go.temporal.io/api/common/v1"
	enumspb "go.temporal.io/api/enums/v1"
	querypb "go.temporal.io/api/query/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/converter"
	"google.golang.org/grpc"
)

type polledTask = workflowservice.PollWorkflowTaskQueueResponse

// sdk makes the SDK's calls for the tasks of the workflow "order", on a connection that has the interceptor twice.
type sdk struct{ *Driver }

func newSDK() sdk { return sdk{New(Options{MinBytes: 10_000, Logger: slog.New(slog.DiscardHandler)})} }

func (s sdk) send(request, reply any, err error) {
	server := func(context.Context, string, any, any, *grpc.ClientConn, ...grpc.CallOption) error { return err }
	second := func(ctx context.Context, _ string, _, _ any, _ *grpc.ClientConn, _ ...grpc.CallOption) error {
		return s.Interceptor()(ctx, "", request, reply, nil, server)
	}
	_ = s.Interceptor()(context.Background(), "", request, reply, nil, second)
}

var token = []byte("token")

func ofOrder(task *polledTask) *polledTask {
	task.TaskToken, task.WorkflowExecution = token, &commonpb.WorkflowExecution{WorkflowId: "order"}
	return task
}

func (s sdk) poll(task *polledTask) {
	s.send(new(workflowservice.PollWorkflowTaskQueueRequest), ofOrder(task), nil)
}

// completion returns a request that has a marker of each size.
func completion(sizes ...int) *workflowservice.RespondWorkflowTaskCompletedRequest {
	request := &workflowservice.RespondWorkflowTaskCompletedRequest{TaskToken: token, ResourceId: "workflow:order"}
	for _, size := range sizes {
		details := map[string]*commonpb.Payloads{"result": {Payloads: []*commonpb.Payload{payloadOf(size)}}}
		request.Commands = append(request.Commands, &commandpb.Command{Attributes: &commandpb.Command_RecordMarkerCommandAttributes{
			RecordMarkerCommandAttributes: &commandpb.RecordMarkerCommandAttributes{Details: details},
		}})
	}
	return request
}

func (s sdk) reportTooLarge() (isRetried bool) {
	const tooLarge = enumspb.WORKFLOW_TASK_FAILED_CAUSE_GRPC_MESSAGE_TOO_LARGE
	request := &workflowservice.RespondWorkflowTaskFailedRequest{TaskToken: token, ResourceId: "workflow:order", Cause: tooLarge}
	s.send(request, nil, nil)
	return request.GetCause() != tooLarge
}

func (s sdk) fits(r route, bytes int) bool { return s.takeInOutage(context.Background(), r, bytes) }

var (
	ofCommand     = routeOf(context.Background(), order.Target)
	ofQueryResult = route{sender: order.Target, target: order.Target, isOfTask: true, mayBeQueryResult: true}
	errTooLarge   = errors.New("grpc: received message larger than max (35000 vs. 20000)")
)

func TestIntercept_has_a_task_retried_only_if_references_make_it_fit(t *testing.T) {
	t.Parallel()
	inOutage := func(s sdk) { s.fits(ofCommand, 30_000) }
	for name, test := range map[string]struct {
		before    func(sdk)
		sizes     []int
		err       error
		isRetried bool
	}{
		"an outage":           {inOutage, []int{30_000, 9000}, errTooLarge, true},
		"a nearly full Redis": {func(s sdk) { s.takeForMemory(t.Context(), ofCommand, 30_000) }, []int{30_000}, errTooLarge, true},
		"gzip":                {inOutage, []int{30_000}, errors.New("grpc: received message after decompression larger than max 20000"), true},
		"a second request":    {func(s sdk) { inOutage(s); s.send(completion(), nil, context.DeadlineExceeded) }, []int{30_000}, errTooLarge, true},

		"too many small payloads":       {inOutage, []int{30_000, 9900, 9900}, errTooLarge, false},
		"a codec enlarges the payloads": {inOutage, []int{40_000, 12_000, 12_000}, errTooLarge, false},
		"payloads of another workflow":  {func(s sdk) { s.fits(routeOf(t.Context(), callFor("other").Target), 30_000) }, []int{30_000}, errTooLarge, false},
		"payloads of an earlier task":   {func(s sdk) { inOutage(s); s.send(completion(), nil, nil) }, []int{30_000}, errTooLarge, false},
		"Temporal's reply is too large": {func(sdk) {}, nil, errTooLarge, false},
	} {
		s := newSDK()
		test.before(s)
		s.send(completion(test.sizes...), nil, test.err)
		if isRetried, waits := s.reportTooLarge(), !s.fits(ofCommand, 1); isRetried != test.isRetried || waits != test.isRetried {
			t.Errorf("%s: the task is retried: %t, its payloads wait: %t; want %t", name, isRetried, waits, test.isRetried)
		}
	}
}

func TestIntercept_rejects_a_task_whose_events_would_be_too_large(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		kept, size int
		isRetried  bool
	}{
		"just below the limit":         {kept: 30_000, size: maxTaskBytes - 100, isRetried: true},
		"with room for the events":     {kept: 30_000, size: maxTaskBytes - 1000},
		"a server with a higher limit": {kept: 30_000, size: maxTaskBytes},
		"references do not help":       {kept: 1, size: maxTaskBytes - 100},
	} {
		s, isSent := newSDK(), false
		s.fits(ofCommand, test.kept)
		_ = s.Interceptor()(t.Context(), "", completion(test.size), nil, nil, func(context.Context, string, any, any, *grpc.ClientConn, ...grpc.CallOption) error {
			isSent = true
			return nil
		})
		if isRetried := s.reportTooLarge(); isRetried != test.isRetried || isSent == test.isRetried {
			t.Errorf("%s: the request is sent: %t, the task is retried: %t", name, isSent, isRetried)
		}
	}
}

func TestIntercept_makes_only_the_task_that_was_too_large_wait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for name, complete := range map[string]func(sdk){
			"this worker":    func(s sdk) { s.send(completion(), nil, nil) },
			"another worker": func(sdk) { <-time.After(rememberTooLarge) },
		} {
			s := newSDK()
			s.fits(ofCommand, 30_000)
			s.send(completion(30_000), nil, errTooLarge) // the SDK reports no failure after the first attempt
			nextRun := converter.StorageDriverWorkflowInfo{WorkflowID: "order", RunID: "next", WorkflowType: "Order"}
			if s.fits(ofCommand, 1) || !s.fits(route{sender: order.Target, target: order.Target}, 1) || !s.fits(routeOf(t.Context(), nextRun), 1) {
				t.Error("want the task to wait, but neither an activity's result nor another run")
			}
			if complete(s); !s.fits(ofCommand, 1) {
				t.Errorf("payloads still wait after %s has completed the task", name)
			}
		}
	})
}

func TestIntercept_sends_the_payloads_of_a_retry_to_a_nearly_full_Redis(t *testing.T) {
	t.Parallel()
	s := newSDK()
	for _, attempt := range []int32{2, 1} {
		s.poll(&polledTask{Attempt: attempt})
		if forMemory, inOutage := s.takeForMemory(t.Context(), ofCommand, 1), s.fits(ofCommand, 1); forMemory != (attempt == 1) || !inOutage {
			t.Errorf("attempt %d: a payload goes into history to save memory: %t, in an outage: %t", attempt, forMemory, inOutage)
		}
		s.send(completion(), nil, nil)
	}
}

func withQueries() *polledTask {
	return &polledTask{Queries: map[string]*querypb.WorkflowQuery{"1": {}}}
}

func TestIntercept_gives_the_results_of_queries_their_own_room(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		arrive   func(sdk)
		response any
	}{
		"a task of its own": {
			func(s sdk) { s.poll(&polledTask{Query: new(querypb.WorkflowQuery)}) }, &workflowservice.RespondQueryTaskCompletedRequest{TaskToken: token},
		},
		"a workflow task": {func(s sdk) { s.poll(withQueries()) }, completion(100)},
		"a task without a poll": {func(s sdk) {
			s.send(completion(), &workflowservice.RespondWorkflowTaskCompletedResponse{WorkflowTask: ofOrder(withQueries())}, nil)
		}, completion()},
	} {
		s := newSDK()
		s.fits(ofCommand, roomInHistory)
		for range 3 {
			test.arrive(s)
			if s.fits(ofCommand, 1) || s.fits(ofQueryResult, roomInHistory+1) || !s.fits(ofQueryResult, roomInHistory) || s.fits(ofQueryResult, roomInHistory) {
				t.Errorf("%s: want room for one result of 2 MB, and none for commands", name)
			}
			if s.send(test.response, nil, nil); s.fits(ofQueryResult, 1) {
				t.Errorf("%s: there is room after the response", name)
			}
		}
	}
}

func TestIntercept_counts_a_marker_that_was_mistaken_for_the_result_of_a_query(t *testing.T) {
	t.Parallel()
	s := newSDK()
	s.fits(ofCommand, roomInHistory)
	for _, want := range []bool{true, false} {
		s.poll(withQueries())
		if got := s.fits(ofQueryResult, 30_000); got != want {
			t.Errorf("the marker fits: %t; want %t", got, want)
		}
		s.send(completion(30_000), nil, nil)
	}
}

func TestIntercept_forgets_an_unanswered_query(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSDK()
		s.poll(withQueries())
		<-time.After(maxTaskTime + time.Second)
		if s.tasks.hasQuery(order.Target) || len(s.tasks.open)+len(s.tasks.workflows.recent) > 0 {
			t.Error("the driver still has an entry for the query")
		}
	})
}

func TestIntercept_has_a_task_retried_although_a_query_of_another_run_ends_meanwhile(t *testing.T) {
	t.Parallel()
	s, other := newSDK(), ofOrder(&polledTask{Query: new(querypb.WorkflowQuery)})
	other.TaskToken = []byte("other")
	s.send(new(workflowservice.PollWorkflowTaskQueueRequest), other, nil)
	s.poll(withQueries())
	s.fits(ofQueryResult, 30_000)
	s.send(&workflowservice.RespondQueryTaskCompletedRequest{TaskToken: other.GetTaskToken()}, nil, nil)
	if s.send(completion(30_000), nil, errTooLarge); !s.reportTooLarge() {
		t.Error("the workflow is terminated; want a retry")
	}
}
