package sdkside

import (
	"context"
	"errors"
	"strings"
	"sync"

	enumspb "go.temporal.io/api/enums/v1"
	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/grpc"
)

type closedRunsKey struct{}

// WatchStart returns a context for starting a workflow. After the start, isClosed reports whether the run that the SDK
// has returned was already closed, which the SDK does not treat as an error. The connection needs [NoteClosedRun] for that.
//
// isClosed takes the id of the run, because another interceptor may use the same context to start other workflows.
func WatchStart(ctx context.Context) (_ context.Context, isClosed func(runID string) bool) {
	closedRuns := new(sync.Map)
	return context.WithValue(ctx, closedRunsKey{}, closedRuns), func(runID string) bool {
		_, isFound := closedRuns.Load(runID)
		return isFound
	}
}

// NoteClosedRun is a grpc.UnaryClientInterceptor that reads the server's response for [WatchStart].
func NoteClosedRun(
	ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	err := invoke(ctx, method, request, reply, conn, options...)
	closedRuns, isWatched := ctx.Value(closedRunsKey{}).(*sync.Map)
	if !isWatched {
		return err
	}
	switch reply := reply.(type) {
	// Only the error's text distinguishes a closed run from an open run.
	case *workflowservice.StartWorkflowExecutionResponse:
		existing, isDuplicate := errors.AsType[*serviceerror.WorkflowExecutionAlreadyStarted](serviceerror.FromStatus(serviceerror.ToStatus(err)))
		if isDuplicate && strings.HasPrefix(existing.Message, "Workflow execution already finished") {
			closedRuns.Store(existing.RunId, true)
		}
	case *workflowservice.ExecuteMultiOperationResponse: // a repeated update gets its result from the closed run
		for _, response := range reply.GetResponses() {
			if run := response.GetStartWorkflow(); isClosed(run.GetStatus()) {
				closedRuns.Store(run.GetRunId(), true)
			}
		}
	}
	return err
}

func isClosed(status enumspb.WorkflowExecutionStatus) bool {
	return status >= enumspb.WORKFLOW_EXECUTION_STATUS_COMPLETED && status <= enumspb.WORKFLOW_EXECUTION_STATUS_TIMED_OUT
}
