package payloads

import (
	"context"
	"regexp"
	"strconv"
	"strings"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	enumspb "go.temporal.io/api/enums/v1"
	"go.temporal.io/api/proxy"
	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// Intercept is a grpc.UnaryClientInterceptor that follows workflow tasks, because the driver sees only single payloads.
//
// It tells the driver which workflows have a query to answer. It also makes it harmless if the driver has left too many payloads
// in one response. The SDK reports such a response with a cause that makes Temporal terminate the workflow. Intercept replaces
// that cause, so Temporal retries the task, and the payloads of the retry wait for Redis.
func (d *Driver) Intercept(
	ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption,
) error {
	switch request := request.(type) {
	case *workflowservice.RespondWorkflowTaskFailedRequest:
		d.beforeFailure(request)
	case *workflowservice.RespondQueryTaskCompletedRequest:
		d.tasks.endQuery(string(request.GetTaskToken()))
	}
	err := invoke(ctx, method, request, reply, conn, options...)
	switch request := request.(type) {
	case *workflowservice.PollWorkflowTaskQueueRequest:
		task, _ := reply.(*workflowservice.PollWorkflowTaskQueueResponse)
		d.noteTask(request.GetNamespace(), task)
	case *workflowservice.RespondWorkflowTaskCompletedRequest:
		d.afterCompletion(ctx, request, err)
		response, _ := reply.(*workflowservice.RespondWorkflowTaskCompletedResponse)
		d.noteTask(request.GetNamespace(), response.GetWorkflowTask())
	}
	return err
}

// noteTask notes a workflow task that has arrived. task may be nil or empty.
func (d *Driver) noteTask(namespace string, task *workflowservice.PollWorkflowTaskQueueResponse) {
	open := openTask{
		workflow: workflowKey{namespace, task.GetWorkflowExecution().GetWorkflowId()},
		hasQuery: task.GetQuery() != nil || len(task.GetQueries()) > 0,
		isRetry:  task.GetAttempt() > 1,
	}
	if open.hasQuery || open.isRetry {
		d.tasks.begin(string(task.GetTaskToken()), open)
	}
}

// afterCompletion notes the outcome of the request that completes a workflow task.
func (d *Driver) afterCompletion(ctx context.Context, request *workflowservice.RespondWorkflowTaskCompletedRequest, err error) {
	workflow, token := workflowOf(request), string(request.GetTaskToken())
	d.tasks.end(token)
	var kept keptPayloads
	d.tasks.update(workflow, func(s *taskState) {
		kept = s.kept
		s.kept.forQueries = 0
		if err == nil { // otherwise the SDK may send the request again
			s.kept, s.tooLarge = keptPayloads{}, tooLargeTask{}
		}
	})
	if kept.forQueries > 0 {
		d.history.add(kept.run, min(kept.forQueries, d.bytesLikeQueryResults(request)))
	}

	limit, isTooLarge := exceededLimit(err)
	if !isTooLarge || kept.bytes == 0 {
		return
	}
	// A task that is too large even with references has to keep its cause. The SDK reports only the first failure of a task, so
	// Temporal would retry such a task forever. kept.bytes bounds the savings, because a codec may have enlarged small payloads.
	if withReferences := proto.Size(request) - min(kept.bytes, d.savedByReferences(ctx, request)); withReferences <= limit {
		d.tasks.update(workflow, func(s *taskState) { s.tooLarge = tooLargeTask{run: kept.run, token: token, at: time.Now()} })
	}
}

// beforeFailure replaces the cause of a task's failure if the driver has made the task too large.
func (d *Driver) beforeFailure(request *workflowservice.RespondWorkflowTaskFailedRequest) {
	workflow, token := workflowOf(request), string(request.GetTaskToken())
	d.tasks.end(token)
	d.tasks.update(workflow, func(s *taskState) { s.kept = keptPayloads{} })
	if request.GetCause() == enumspb.WORKFLOW_TASK_FAILED_CAUSE_GRPC_MESSAGE_TOO_LARGE && d.tasks.stateOf(workflow).tooLarge.token == token {
		request.Cause = enumspb.WORKFLOW_TASK_FAILED_CAUSE_WORKFLOW_WORKER_UNHANDLED_FAILURE
		d.options.Logger.Warn("a workflow task is too large with the payloads that were not stored in Redis; "+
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
func (d *Driver) bytesLikeQueryResults(request *workflowservice.RespondWorkflowTaskCompletedRequest) (bytes int) {
	for _, command := range request.GetCommands() {
		size := proto.Size(command.GetRecordMarkerCommandAttributes()) + proto.Size(command.GetModifyWorkflowPropertiesCommandAttributes())
		if size >= d.options.MinBytes {
			bytes += size
		}
	}
	return bytes
}

// referenceBytes is a little more than the size of a reference to a payload in Redis.
const referenceBytes = 600

// savedByReferences returns how much smaller a request would be if Redis had stored all of its large payloads.
func (d *Driver) savedByReferences(ctx context.Context, request proto.Message) (bytes int) {
	count := func(_ *proxy.VisitPayloadsContext, all []*commonpb.Payload) ([]*commonpb.Payload, error) {
		for _, payload := range all {
			if size := proto.Size(payload); size >= d.options.MinBytes {
				bytes += size - referenceBytes
			}
		}
		return all, nil
	}
	_ = proxy.VisitPayloads(ctx, request, proxy.VisitPayloadsOptions{Visitor: count, SkipSearchAttributes: true}) // count never fails
	return bytes
}

// limitInError matches both of gRPC's forms, "larger than max (5000000 vs. 4194304)" and "larger than max 4194304".
var limitInError = regexp.MustCompile(`larger than max (?:\(\d+ vs\. )?(\d+)`)

// exceededLimit returns the maximum size of a request, if err reports that a request was too large.
func exceededLimit(err error) (bytes int, isTooLarge bool) {
	if err == nil {
		return 0, false
	}
	match := limitInError.FindStringSubmatch(err.Error())
	if match == nil {
		return 0, false
	}
	bytes, err = strconv.Atoi(match[1])
	return bytes, err == nil
}
