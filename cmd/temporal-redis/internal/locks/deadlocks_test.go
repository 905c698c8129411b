package locks

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	commonpb "go.temporal.io/api/common/v1"
	enumspb "go.temporal.io/api/enums/v1"
	historypb "go.temporal.io/api/history/v1"
	workflowpb "go.temporal.io/api/workflow/v1"
	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/grpc"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/deadlock"
	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/internal/temporalapi/history"
	"github.com/compozy/temporal-redis/locking"
)

// emptyHistories counts the reads of histories, which are empty or fail.
type emptyHistories struct {
	workflowservice.WorkflowServiceClient
	err   error
	reads atomic.Int32
}

func (h *emptyHistories) GetWorkflowExecutionHistoryReverse(
	context.Context, *workflowservice.GetWorkflowExecutionHistoryReverseRequest, ...grpc.CallOption,
) (*workflowservice.GetWorkflowExecutionHistoryReverseResponse, error) {
	h.reads.Add(1)
	return nil, h.err
}

func TestFindDeadlocks_reads_only_the_holders_that_matter(t *testing.T) {
	t.Parallel()
	var held []locking.Held
	runs := make(map[string]runState)
	for i := range 1000 {
		lock := locking.Held{Resource: fmt.Sprint("no waiter ", i), RunID: fmt.Sprint("lock ", i), Masters: 1, Of: 1}
		permit := locking.Held{Resource: "full", Place: i + 1, Waiters: 1, RunID: fmt.Sprint("permit ", i), Masters: 1, Of: 1}
		held = append(held, lock, permit)
		runs[lock.RunID], runs[permit.RunID] = runState{activities: []string{"5"}}, runState{activities: []string{"5"}}
	}
	for _, want := range []error{nil, errors.New("denied")} {
		temporal := &emptyHistories{err: want}
		reader := newWaitReader(temporal, nil)
		reader.lacksEvents.Store(true)
		groups, err := findDeadlocks(t.Context(), reader, held, nil, runs)
		if reads := temporal.reads.Load(); len(groups) > 0 || !errors.Is(err, want) || reads < 1 || reads > cli.ConcurrentRequests {
			t.Errorf("got %v, %v after %d reads; want no deadlock and %v after at most %d", groups, err, reads, want, cli.ConcurrentRequests)
		}
	}
}

// pagedHistory has one event on each page, the newest first.
type pagedHistory struct {
	workflowservice.WorkflowServiceClient
	events []*historypb.HistoryEvent
	reads  int
}

func (h *pagedHistory) GetWorkflowExecutionHistoryReverse(
	_ context.Context, request *workflowservice.GetWorkflowExecutionHistoryReverseRequest, _ ...grpc.CallOption,
) (*workflowservice.GetWorkflowExecutionHistoryReverseResponse, error) {
	h.reads++
	page := len(request.GetNextPageToken())
	return &workflowservice.GetWorkflowExecutionHistoryReverseResponse{
		History: &historypb.History{Events: h.events[page : page+1]}, NextPageToken: make([]byte, page+1),
	}, nil
}

func scheduled(id, header string) *historypb.HistoryEvent {
	fields := map[string]*commonpb.Payload{activitytask.HeaderKey: {Data: []byte(header)}}
	return &historypb.HistoryEvent{Attributes: &historypb.HistoryEvent_ActivityTaskScheduledEventAttributes{
		ActivityTaskScheduledEventAttributes: &historypb.ActivityTaskScheduledEventAttributes{ActivityId: id, Header: &commonpb.Header{Fields: fields}},
	}}
}

func TestWaitReader_reads_history_back_to_the_oldest_pending_activity(t *testing.T) {
	t.Parallel()
	temporal := &pagedHistory{events: []*historypb.HistoryEvent{
		{},
		scheduled("done", `{"named":{"locks":["a"]}}`),
		scheduled("unreadable", `{"named":`),
		scheduled("reused", `{"named":{"locks":["b"]}}`),
		scheduled("reused", `{"named":{"locks":["c"]}}`),
	}}
	reader := newWaitReader(temporal, nil)
	reader.lacksEvents.Store(true)
	got, err := reader.ofRun(t.Context(), runState{activities: []string{"reused", "unreadable"}}, "")
	if err != nil || len(got) != 2 || len(got[0].waits) != 0 || len(got[1].waits) != 1 || got[1].waits[0].Resource != "b" || temporal.reads != 4 {
		t.Errorf("got %v, %v after %d pages; want the lock b after 4", got, err, temporal.reads)
	}
}

var errLookup = errors.New("the lookup failed")

// brokenAndWaiting is a server on which each workflow waits for the lock "z". The history of "broken" cannot be read.
type brokenAndWaiting struct {
	workflowservice.WorkflowServiceClient
}

func (brokenAndWaiting) DescribeWorkflowExecution(
	ctx context.Context, _ *workflowservice.DescribeWorkflowExecutionRequest, _ ...grpc.CallOption,
) (*workflowservice.DescribeWorkflowExecutionResponse, error) {
	return &workflowservice.DescribeWorkflowExecutionResponse{PendingActivities: []*workflowpb.PendingActivityInfo{
		{ActivityId: "session", State: enumspb.PENDING_ACTIVITY_STATE_STARTED, ActivityType: &commonpb.ActivityType{Name: "internalSessionCreationActivity"}},
		{ActivityId: "5", State: enumspb.PENDING_ACTIVITY_STATE_STARTED},
	}}, ctx.Err()
}

func (brokenAndWaiting) GetWorkflowExecutionHistoryReverse(
	ctx context.Context, request *workflowservice.GetWorkflowExecutionHistoryReverseRequest, _ ...grpc.CallOption,
) (*workflowservice.GetWorkflowExecutionHistoryReverseResponse, error) {
	if request.GetExecution().GetWorkflowId() == "broken" {
		return nil, errLookup
	}
	events := []*historypb.HistoryEvent{scheduled("5", `{"named":{"locks":["z"]}}`), scheduled("session", "")}
	return &workflowservice.GetWorkflowExecutionHistoryReverseResponse{History: &historypb.History{Events: events}}, ctx.Err()
}

func TestFindDeadlocks_continues_after_failed_lookups_of_holders_and_children(t *testing.T) {
	t.Parallel()
	var held []locking.Held
	for i := range cli.ConcurrentRequests { // so that one has failed before the next lookup starts
		held = append(held, locking.Held{Resource: fmt.Sprint(i), RunID: "broken", Waiters: 1, Masters: 1, Of: 1})
	}
	held = append(held, locking.Held{Resource: "z", RunID: "parent", Waiters: 1, Masters: 1, Of: 1})
	runs := map[string]runState{
		"broken": {Run: history.Run{WorkflowID: "broken"}, activities: []string{"5"}},
		"parent": {children: append(slices.Repeat([]string{"broken"}, cli.ConcurrentRequests), "child")},
	}
	reader := newWaitReader(brokenAndWaiting{}, nil)
	reader.lacksEvents.Store(true)
	groups, err := findDeadlocks(t.Context(), reader, held, nil, runs)
	if len(groups) != 1 || groups[0].Release[0].Resource != "z" || !errors.Is(err, errLookup) {
		t.Errorf("got %v, %v; want the deadlock of z, and the error", groups, err)
	}
}

func TestDeadlockNotes_shorten_a_large_group_and_repeat_the_namespace(t *testing.T) {
	t.Parallel()
	limit := deadlock.Name{Resource: "-it's", IsLimit: true}
	const permits = maxHoldsInLine + 7
	var holds []deadlock.Hold
	for i := range permits {
		wait := deadlock.Wait{Name: limit, Permits: permits, Highest: permits, Child: "child\n"}
		holds = append(holds, deadlock.Hold{Name: limit, Permit: i + 1, WorkflowID: "parent\x1b", Waits: []deadlock.Wait{wait, wait}})
	}
	c := locksCommand{TemporalNamespace: "shop"}
	got := deadlockNotes(deadlock.Find(holds), c.releaseCommandFor)
	const start = `probable deadlock: "parent\x1b" holds permit 1 of -it's and its child "child\n" waits for a permit of -it's; `
	const end = `; --json marks 7 more. To end it: temporal-redis locks release --permit 1 --temporal-namespace shop -- '-it'\''s'` + "\n"
	if !strings.HasPrefix(got, start) || !strings.HasSuffix(got, end) {
		t.Errorf("got %s; want %s ... %s", got, start, end)
	}
}
