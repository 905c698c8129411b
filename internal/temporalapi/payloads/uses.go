package payloads

import (
	"context"
	"slices"

	commonpb "go.temporal.io/api/common/v1"
	sdkpb "go.temporal.io/api/sdk/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/converter"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/uses"
)

// This file reports which workflows need a payload, so that it does not expire while they are open.

// KeyOf returns the Redis key of the stored payload that a payload in Temporal stands for, or "" if it stands for none.
func KeyOf(payload *commonpb.Payload) string {
	var reference sdkpb.ExternalStorageReference
	if len(payload.GetExternalPayloads()) == 0 || protojson.Unmarshal(payload.GetData(), &reference) != nil {
		return ""
	}
	return keyOfClaim(reference.GetClaimData())
}

func keyOfClaim(claim map[string]string) string {
	space, err := keys.NewSpace(claim[claimNamespace], "")
	if err != nil || claim[claimID] == "" || claim[claimDigest] == "" {
		return ""
	}
	return space.Config(claim[claimID])
}

// reportStored reports a claim for the workflows whose histories get it. Heartbeats and queries enter no history.
func (d *Driver) reportStored(ctx context.Context, call converter.StorageDriverStoreContext, claim map[string]string) {
	r, key := routeOf(call.Context, call.Target), keyOfClaim(claim)
	isOfQuery := r.queryArguments != nil || (r.mayBeQueryResult && d.tasks.hasQuery(call.Target))
	if key == "" || isOfQuery || isHeartbeat(ctx) {
		return
	}
	for _, target := range []converter.StorageDriverTargetInfo{r.sender, r.target} {
		if workflow, isWorkflow := target.(converter.StorageDriverWorkflowInfo); isWorkflow {
			d.options.OnUse(uses.Run{Workflow: workflow.WorkflowID, ID: workflow.RunID}, key)
		}
	}
}

// reportInput reports the arguments of a task's run. They were stored for another run if this one is a retry, or was
// started by a cron expression or a schedule.
func (i *taskInterceptor) reportInput(task *workflowservice.PollWorkflowTaskQueueResponse) {
	events := task.GetHistory().GetEvents()
	if len(events) == 0 {
		return
	}
	run, started := task.GetWorkflowExecution(), events[0].GetWorkflowExecutionStartedEventAttributes()
	for _, payload := range slices.Concat(started.GetInput().GetPayloads(), started.GetLastCompletionResult().GetPayloads()) {
		if key := KeyOf(payload); key != "" {
			i.options.OnUse(uses.Run{Workflow: run.GetWorkflowId(), ID: run.GetRunId()}, key)
		}
	}
}
