//go:build integration

package e2e

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2/server"
	"go.temporal.io/api/enums/v1"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"
	"google.golang.org/grpc"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
)

// recordTexts records a text of each size in a single workflow task.
func recordTexts(ctx workflow.Context, sizes []int) error {
	for _, size := range sizes {
		workflow.SideEffect(ctx, func(workflow.Context) any { return strings.Repeat("x", size) })
	}
	return nil
}

// cutPayloads is cut for tests that depend on the sizes of payloads. It also waits until the connection that stores them
// is known to be down. Before that, a payload whose write fails enters history in base64, which is a third larger.
func (s *cuttable) cutPayloads(ctx context.Context, t *testing.T) {
	t.Helper()
	s.cut(ctx, t)
	conn, _, err := s.plugin.Conns(ctx)
	must(t, err)
	testinfra.EventuallyContext(ctx, t, "the main connection is down", func() bool { return !conn.Health().Available() })
}

// afterFailedTask waits until a workflow task of the run has failed. It returns the cause that Temporal has recorded,
// and whether Temporal has terminated the run.
func afterFailedTask(ctx context.Context, t *testing.T, s *setup, run client.WorkflowRun) (_ enums.WorkflowTaskFailedCause, isTerminated bool) {
	t.Helper()
	s.untilEvents(ctx, t, run, 1, enums.EVENT_TYPE_WORKFLOW_TASK_FAILED)
	events := s.history(ctx, t, run).GetEvents()
	failed := eventsOfType(events, enums.EVENT_TYPE_WORKFLOW_TASK_FAILED)[0].GetWorkflowTaskFailedEventAttributes()
	return failed.GetCause(), len(eventsOfType(events, enums.EVENT_TYPE_WORKFLOW_EXECUTION_TERMINATED)) > 0
}

func TestTaskThatAnOutageMakesTooLargeIsRetried(t *testing.T) {
	t.Parallel()
	ctx, s := testContext(t), newCuttable(t, withExternalPayloads)
	smallRequests := client.ConnectionOptions{DialOptions: []grpc.DialOption{grpc.WithDefaultCallOptions(grpc.MaxCallSendMsgSize(25_000))}}
	with := dialSetup(t, client.Options{ConnectionOptions: smallRequests, Plugins: []client.Plugin{s.plugin}})
	without := dialSetup(t, client.Options{ConnectionOptions: smallRequests})
	for _, on := range []*setup{with, without} {
		on.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) { r.RegisterWorkflow(recordTexts) })
	}
	s.cutPayloads(ctx, t)
	start := func(on *setup, sizes ...int) client.WorkflowRun {
		return on.startWith(ctx, t, client.StartWorkflowOptions{ID: newID(), WorkflowTaskTimeout: time.Minute}, recordTexts, sizes)
	}

	fitsWithReferences := start(with, 20_000, 9000)
	if cause, _ := afterFailedTask(ctx, t, with, fitsWithReferences); cause != enums.WORKFLOW_TASK_FAILED_CAUSE_WORKFLOW_WORKER_UNHANDLED_FAILURE {
		t.Errorf("got the cause %v for a task that fits with references; want an ordinary failure", cause)
	}
	must(t, start(with, 20_000).Get(ctx, nil))

	// Server 1.31 terminates such a workflow, whereas 1.29 keeps retrying its task.
	neverFits := []int{20_000, 9000, 9000, 9000}
	cause, isTerminated := afterFailedTask(ctx, t, with, start(with, neverFits...))
	wantCause, wantTerminated := afterFailedTask(ctx, t, without, start(without, neverFits...))
	if cause != wantCause || isTerminated != wantTerminated {
		t.Errorf("got %v (terminated: %t) for a task that is too large even with references; want %v (terminated: %t), as without the plugin",
			cause, isTerminated, wantCause, wantTerminated)
	}

	s.proxy.Heal()
	must(t, fitsWithReferences.Get(ctx, nil))
}

// fillHistory leaves too little room in history for a document.
func fillHistory(ctx workflow.Context) error {
	if err := workflow.SetQueryHandler(ctx, "document", func(string) (string, error) { return document, nil }); err != nil {
		return err
	}
	return recordTexts(ctx, []int{1_990_000})
}

func TestQueriesNeedNoRoomInHistory(t *testing.T) {
	t.Parallel()
	ctx, s := testContext(t), newCuttable(t, withExternalPayloads)
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) { r.RegisterWorkflow(fillHistory) })
	s.cutPayloads(ctx, t)
	run := s.startWith(ctx, t, client.StartWorkflowOptions{ID: newID(), WorkflowTaskTimeout: time.Minute}, fillHistory)
	must(t, run.Get(ctx, nil))
	must(t, onlyError(s.client.QueryWorkflow(ctx, run.GetID(), run.GetRunID(), "document", document)))
}

func echoQueries(ctx workflow.Context) error {
	return workflow.SetQueryHandler(ctx, "echo", func(text string, times int) (string, error) { return strings.Repeat(text, times), nil })
}

// extendQueries replaces the SDK's timeout of 10 s for a query, in which a busy machine cannot encode megabytes.
func extendQueries(
	ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	if strings.Contains(method, "Query") {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), testTimeout)
		defer cancel()
	}
	return invoke(ctx, method, request, reply, conn, options...)
}

// Redis counts as available here, like a Cluster in which one master has just started to fail.
func TestQueriesAreAnsweredWhileRedisRejectsTheirPayloads(t *testing.T) {
	t.Parallel()
	redis := mini.Start(t)
	redis.Server().SetPreHook(func(peer *server.Peer, _ string, args ...string) bool {
		isPayload := len(args) > 0 && strings.Contains(args[0], ":payloads:config:")
		if isPayload {
			peer.WriteError("CLUSTERDOWN Hash slot not served")
		}
		return isPayload
	})
	ctx, s := testContext(t), newSetup(t, "redis://"+redis.Addr(), withExternalPayloads)
	patient := client.ConnectionOptions{DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(extendQueries)}}
	s.client = dialSetup(t, client.Options{ConnectionOptions: patient, Plugins: []client.Plugin{s.plugin}}).client
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) { r.RegisterWorkflow(echoQueries) })
	run := s.startWith(ctx, t, client.StartWorkflowOptions{ID: newID(), WorkflowTaskTimeout: time.Minute}, echoQueries)
	must(t, run.Get(ctx, nil))

	// In base64, the two arguments together would exceed a workflow's room in history, and so would each result.
	for range 2 {
		answer, err := s.client.QueryWorkflow(ctx, run.GetID(), run.GetRunID(), "echo", strings.Repeat("x", 800_000), 2)
		must(t, err)
		var text string
		if must(t, answer.Get(&text)); len(text) != 1_600_000 {
			t.Errorf("got a result of %d bytes; want twice the argument", len(text))
		}
	}
}

func cancelImport(ctx workflow.Context) error {
	options := attempts(1)
	options.WaitForCancellation = true
	return workflow.ExecuteActivity(workflow.WithActivityOptions(ctx, options), "import").Get(ctx, nil)
}

// The SDK sends the last heartbeat after the code has returned, with a canceled context.
func TestCanceledActivityWithLargeDetailsEndsAsCanceled(t *testing.T) {
	t.Parallel()
	ctx, s := testContext(t), newSetup(t, redistest.Shared(t).URL(), withExternalPayloads)
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(cancelImport)
		register(r, "import", func(attempt context.Context) error {
			id := activity.GetInfo(attempt).WorkflowExecution.ID
			if err := s.client.CancelWorkflow(ctx, id, ""); err != nil {
				return err
			}
			// Temporal answers a query only after the workflow has handled the cancellation.
			if _, err := s.client.QueryWorkflow(ctx, id, "", client.QueryTypeStackTrace); err != nil {
				return err
			}
			activity.RecordHeartbeat(attempt)
			activity.RecordHeartbeat(attempt, strings.Repeat("x", 1_600_000)) // too large for history in base64
			return attempt.Err()
		})
	})
	if err := s.run(ctx, t, cancelImport); !temporal.IsCanceledError(err) {
		t.Errorf("got %v; want a cancellation", err)
	}
}
