package sdkside

import (
	"context"
	"strings"
	"sync/atomic"

	enumspb "go.temporal.io/api/enums/v1"
	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/grpc"
)

type closedRunKey struct{}

// WatchStart returns a context for starting a workflow. After the start, isClosed reports whether the SDK has returned
// a run that was already closed, which the SDK does without an error. The connection needs [NoteClosedRun] for that.
func WatchStart(ctx context.Context) (_ context.Context, isClosed func() bool) {
	closed := new(atomic.Bool)
	return context.WithValue(ctx, closedRunKey{}, closed), closed.Load
}

// NoteClosedRun is a grpc.UnaryClientInterceptor that reads the server's response for [WatchStart].
func NoteClosedRun(
	ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	err := invoke(ctx, method, request, reply, conn, options...)
	closed, isWatched := ctx.Value(closedRunKey{}).(*atomic.Bool)
	if !isWatched {
		return err
	}
	switch reply := reply.(type) {
	// Only the error's text distinguishes a closed run from an open run.
	case *workflowservice.StartWorkflowExecutionResponse:
		closed.Store(strings.HasPrefix(serviceerror.ToStatus(err).Message(), "Workflow execution already finished"))
	case *workflowservice.ExecuteMultiOperationResponse: // a repeated update gets its result from the closed run
		all := reply.GetResponses()
		closed.Store(len(all) > 0 && isClosed(all[0].GetStartWorkflow().GetStatus()))
	}
	return err
}

func isClosed(status enumspb.WorkflowExecutionStatus) bool {
	return status >= enumspb.WORKFLOW_EXECUTION_STATUS_COMPLETED && status <= enumspb.WORKFLOW_EXECUTION_STATUS_TIMED_OUT
}
