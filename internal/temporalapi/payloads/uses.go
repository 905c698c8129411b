package payloads

import (
	"context"

	commonpb "go.temporal.io/api/common/v1"
	"go.temporal.io/api/proxy"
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

// reportHistory reports the payloads in the events of a workflow task. They may have been stored for an earlier run or a
// schedule, by an earlier release, or by a process that has died before it recorded their use.
func (i *taskInterceptor) reportHistory(task *workflowservice.PollWorkflowTaskQueueResponse) {
	if task.GetHistory() == nil {
		return
	}
	run := uses.Run{Workflow: task.GetWorkflowExecution().GetWorkflowId(), ID: task.GetWorkflowExecution().GetRunId()}
	report := func(_ *proxy.VisitPayloadsContext, all []*commonpb.Payload) ([]*commonpb.Payload, error) {
		for _, payload := range all {
			if key := KeyOf(payload); key != "" {
				i.options.OnUse(run, key)
			}
		}
		return all, nil
	}
	_ = proxy.VisitPayloads(context.Background(), task.GetHistory(), proxy.VisitPayloadsOptions{Visitor: report, SkipSearchAttributes: true})
}
