package payloads

import (
	"context"
	"strings"
	"time"

	enumspb "go.temporal.io/api/enums/v1"
	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// taskInterceptor follows workflow tasks in a worker's gRPC requests, because the driver sees only single payloads.
//
// It tells the driver which workflows have a query to answer. It also makes it harmless if the driver has left too many payloads
// in one response. The SDK reports such a response with a cause that makes Temporal terminate the workflow. The interceptor
// replaces that cause, so Temporal retries the task, and the payloads of the retry wait for Redis.
type taskInterceptor struct {
	options Options
	history *historyBudget
	tasks   *workflowTasks
}

// intercept is a grpc.UnaryClientInterceptor.
func (i *taskInterceptor) intercept(
	ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) (err error) {
	switch request := request.(type) {
	case *workflowservice.RespondWorkflowTaskCompletedRequest:
		err = checkSizeOfEvents(ctx, request, i.tasks.stateOf(workflowOf(request)).kept, i.options.MinBytes)
	case *workflowservice.RespondWorkflowTaskFailedRequest:
		i.beforeFailure(request)
	case *workflowservice.RespondQueryTaskCompletedRequest:
		i.tasks.endQuery(string(request.GetTaskToken()))
	}
	if err == nil {
		err = invoke(ctx, method, request, reply, conn, options...)
	}
	switch request := request.(type) {
	case *workflowservice.PollWorkflowTaskQueueRequest:
		task, _ := reply.(*workflowservice.PollWorkflowTaskQueueResponse)
		i.noteTask(request.GetNamespace(), task)
	case *workflowservice.RespondWorkflowTaskCompletedRequest:
		i.afterCompletion(ctx, request, err)
		response, _ := reply.(*workflowservice.RespondWorkflowTaskCompletedResponse)
		i.noteTask(request.GetNamespace(), response.GetWorkflowTask())
	}
	return err
}

// noteTask notes a workflow task that has arrived. task may be nil or empty.
func (i *taskInterceptor) noteTask(namespace string, task *workflowservice.PollWorkflowTaskQueueResponse) {
	i.reportHistory(task)
	open := openTask{
		workflow: workflowKey{namespace, task.GetWorkflowExecution().GetWorkflowId()},
		hasQuery: task.GetQuery() != nil || len(task.GetQueries()) > 0,
		isRetry:  task.GetAttempt() > 1,
	}
	if open.hasQuery || open.isRetry {
		i.tasks.begin(string(task.GetTaskToken()), open)
	}
}

// afterCompletion notes the outcome of the request that completes a workflow task.
func (i *taskInterceptor) afterCompletion(ctx context.Context, request *workflowservice.RespondWorkflowTaskCompletedRequest, err error) {
	workflow, token := workflowOf(request), string(request.GetTaskToken())
	i.tasks.end(token)
	var kept keptPayloads
	i.tasks.update(workflow, func(s *taskState) {
		kept = s.kept
		s.kept.forQueries = 0
		if err == nil { // after an error, keep the state, because the SDK may send the request again
			s.kept, s.tooLarge = keptPayloads{}, tooLargeTask{}
		}
	})
	if kept.forQueries > 0 {
		i.history.add(kept.run, min(kept.forQueries, i.bytesLikeQueryResults(request)))
	}

	// Mark the task for a retry only if it would fit with its payloads in Redis. Any other task has to keep the failure
	// cause that terminates its workflow. The SDK reports only the first failure of a task, so Temporal would otherwise
	// retry that task forever.
	limit, isTooLarge := exceededLimit(err)
	if isTooLarge && kept.bytes > 0 && sizeWithReferences(ctx, request, kept, i.options.MinBytes) <= limit {
		i.tasks.update(workflow, func(s *taskState) { s.tooLarge = tooLargeTask{run: kept.run, token: token, at: time.Now()} })
	}
}

// beforeFailure replaces the cause of a task's failure if the driver has made the task too large.
func (i *taskInterceptor) beforeFailure(request *workflowservice.RespondWorkflowTaskFailedRequest) {
	workflow, token := workflowOf(request), string(request.GetTaskToken())
	i.tasks.end(token)
	i.tasks.update(workflow, func(s *taskState) { s.kept = keptPayloads{} })
	if request.GetCause() == enumspb.WORKFLOW_TASK_FAILED_CAUSE_GRPC_MESSAGE_TOO_LARGE && i.tasks.stateOf(workflow).tooLarge.token == token {
		request.Cause = enumspb.WORKFLOW_TASK_FAILED_CAUSE_WORKFLOW_WORKER_UNHANDLED_FAILURE
		i.options.Logger.Warn("a workflow task is too large with the payloads that were not stored in Redis; "+
			"Temporal retries the task, and its payloads then wait for Redis", "op", "payload", "workflow_id", workflow.id)
	}
}

// taskResponse is a request that completes or fails a workflow task.
type taskResponse interface {
	GetNamespace() string
	GetResourceId() string
}

func workflowOf(response taskResponse) workflowKey {
	return workflowKey{response.GetNamespace(), strings.TrimPrefix(response.GetResourceId(), "workflow:")}
}

// bytesLikeQueryResults returns the size of the commands whose payloads the driver may have mistaken for the results of queries;
// see mayBeQueryResult. Unlike those results, the commands enter the history.
func (i *taskInterceptor) bytesLikeQueryResults(request *workflowservice.RespondWorkflowTaskCompletedRequest) (bytes int) {
	for _, command := range request.GetCommands() {
		size := proto.Size(command.GetRecordMarkerCommandAttributes()) + proto.Size(command.GetModifyWorkflowPropertiesCommandAttributes())
		if size >= i.options.MinBytes {
			bytes += size
		}
	}
	return bytes
}
