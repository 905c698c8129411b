package doctor

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"

	commonpb "go.temporal.io/api/common/v1"
	historypb "go.temporal.io/api/history/v1"
	"go.temporal.io/api/serviceerror"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/converter"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/cli"
	"github.com/compozy/temporal-redis/internal/screen/view"
	"github.com/compozy/temporal-redis/redisstate"
)

// checkEncryption reads the first sampledEvents events of sampledWorkflows workflows. Temporal lists the open ones first.
const sampledWorkflows, sampledEvents = 10, 20

// checkEncryption looks for encrypted payloads in histories, because a program that encrypts them does not start unless
// the plugin has keys. It only warns, since the program may set its keys in code.
func checkEncryption(ctx context.Context, d *doctorCommand, service workflowservice.WorkflowServiceClient, env cli.Lookup) {
	const subject = "whether histories are encrypted"
	options, err := redisstate.OptionsFromEnv(redisstate.Options{URL: d.URL}, env)
	if err != nil || options.Keys != nil { // checkRedis has reported the error
		return
	}
	ctx, cancel := context.WithTimeout(ctx, d.Timeout)
	defer cancel()
	request := &workflowservice.ListWorkflowExecutionsRequest{Namespace: d.TemporalNamespace, PageSize: sampledWorkflows}
	if d.queue != "" {
		request.Query = fmt.Sprintf("TaskQueue = %q", d.queue)
	}
	listed, err := service.ListWorkflowExecutions(ctx, request)
	if err != nil {
		d.addUnchecked("temporal", subject, fmt.Sprint("ListWorkflowExecutions failed: ", err))
		return
	}
	if len(listed.GetExecutions()) == 0 {
		d.noteUnchecked(subject, "found no workflows, so run doctor again once there are some")
		return
	}

	for _, run := range listed.GetExecutions() {
		start, err := service.GetWorkflowExecutionHistory(ctx, &workflowservice.GetWorkflowExecutionHistoryRequest{
			Namespace: d.TemporalNamespace, Execution: run.GetExecution(), MaximumPageSize: sampledEvents,
		})
		if _, isDeleted := errors.AsType[*serviceerror.NotFound](err); err != nil && !isDeleted {
			d.addUnchecked("temporal", subject, fmt.Sprint("GetWorkflowExecutionHistory failed: ", err))
			return
		}
		if slices.ContainsFunc(start.GetHistory().GetEvents(), hasEncryptedPayload) {
			d.add(statusWarn, "temporal", "encryption", "workflows of the task queue %q have encrypted payloads, so their workers and clients "+
				"do not start unless the plugin has keys; set REDIS_ENCRYPTION_KEYS to none, which keeps plaintext in Redis, "+
				"and add a key once all have it (docs/security.md)", run.GetTaskQueue())
			return
		}
	}
	d.add(statusOK, "temporal", "encryption", "no payload is marked as encrypted in a sample of %s",
		view.Count(len(listed.GetExecutions()), "workflow"))
}

// hasEncryptedPayload ignores headers, because a context propagator may encrypt its field in a program without a codec.
func hasEncryptedPayload(event *historypb.HistoryEvent) bool {
	return slices.ContainsFunc(slices.Concat(
		event.GetWorkflowExecutionStartedEventAttributes().GetInput().GetPayloads(),
		event.GetActivityTaskScheduledEventAttributes().GetInput().GetPayloads(),
		event.GetActivityTaskCompletedEventAttributes().GetResult().GetPayloads(),
	), isMarkedEncrypted)
}

var encryptionMark = regexp.MustCompile(`(?i)crypt|cipher|aes|chacha|kms`)

// isMarkedEncrypted goes by the metadata, such as the encoding binary/encrypted. The plugin instead passes a known text
// through the program's codec. Without that text, ciphertext looks like any unknown binary format.
func isMarkedEncrypted(payload *commonpb.Payload) bool {
	for name, value := range payload.GetMetadata() {
		if encryptionMark.MatchString(name) || (name == converter.MetadataEncoding && encryptionMark.Match(value)) {
			return true
		}
	}
	return false
}
