package workflowrun

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"
	"google.golang.org/grpc"

	"github.com/compozy/temporal-redis/internal/temporalapi/history"
	"github.com/compozy/temporal-redis/internal/temporalapi/wiring"
)

// openRuns is a server whose runs are all open. It counts the requests that it has to hold.
type openRuns struct {
	workflowservice.WorkflowServiceClient
	held int
}

func (*openRuns) DescribeWorkflowExecution(
	context.Context, *workflowservice.DescribeWorkflowExecutionRequest, ...grpc.CallOption,
) (*workflowservice.DescribeWorkflowExecutionResponse, error) {
	return new(workflowservice.DescribeWorkflowExecutionResponse), nil
}

func (s *openRuns) GetWorkflowExecutionHistory(
	ctx context.Context, _ *workflowservice.GetWorkflowExecutionHistoryRequest, _ ...grpc.CallOption,
) (*workflowservice.GetWorkflowExecutionHistoryResponse, error) {
	s.held++
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestFindEnd_keeps_no_request_open_for_an_evicted_run(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server := new(openRuns)
		end, _, _ := findEnd(t.Context(), &Worker{ends: history.NewReader()}, server, new(workflow.Info), codeEnd{how: interrupted})
		if end.Status != "" || server.held > 0 {
			t.Errorf("got the status %q after %d long polls; want neither", end.Status, server.held)
		}
	})
}

func TestFindEnd_forgets_an_evicted_run_when_the_worker_stops(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, began := &Worker{stopped: make(chan struct{}), ends: history.NewReader()}, time.Now()
		time.AfterFunc(time.Second, func() { close(w.stopped) })
		findEnd(t.Context(), w, new(openRuns), new(workflow.Info), codeEnd{how: interrupted})
		if took := time.Since(began); took != time.Second {
			t.Errorf("the query has ended after %v; want it to end with the worker, after 1 s", took)
		}
	})
}

func TestEndOfCode_is_final_unless_another_run_may_follow(t *testing.T) {
	t.Parallel()
	cron, retried := workflow.Info{CronSchedule: "@daily"}, workflow.Info{RetryPolicy: new(temporal.RetryPolicy)}
	for name, test := range map[string]struct {
		info    workflow.Info
		err     error
		isFinal bool
	}{
		"a failure":               {err: errNoMoney, isFinal: true},
		"a failure with retries":  {info: retried, err: errNoMoney},
		"a success with retries":  {info: retried, isFinal: true},
		"a failure of a cron run": {info: cron, err: errNoMoney},
		"a success of a cron run": {info: cron},
		"a canceled cron run":     {info: cron, err: temporal.NewCanceledError(), isFinal: true},
	} {
		if got := endOfCode(&test.info, test.err, error.Error); got.Final != test.isFinal {
			t.Errorf("%s: got Final %t; want %t", name, got.Final, test.isFinal)
		}
	}
}

var errNoMoney = errors.New("no money")

// panicCatcher runs the query for a run's end, and keeps its panic.
type panicCatcher struct {
	wiring.NoRedis
	caught any
}

func (c *panicCatcher) GoEnding(query func(context.Context)) {
	defer func() { c.caught = recover() }()
	query(context.Background())
}

// For a run that started before the option was deployed, the final event can be the first call of WorkflowID.
func TestFinalEvent_does_not_end_the_process_if_WorkflowID_panics(t *testing.T) {
	t.Parallel()
	host := new(panicCatcher)
	w := workerOf(new(recorder), host, func(id string) string { return strings.Split(id, "/")[1] })
	info := &workflow.Info{WorkflowExecution: workflow.Execution{ID: "nightly-report"}}
	publishEnd(w, info, codeEnd{event: endOfCode(info, nil, nil)})
	if host.caught != nil {
		t.Errorf("a goroutine of the plugin panics: %v", host.caught)
	}
}
