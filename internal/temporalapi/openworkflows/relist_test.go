package openworkflows

import (
	"testing"

	commonpb "go.temporal.io/api/common/v1"
	workflowpb "go.temporal.io/api/workflow/v1"
)

// Without it, a child whose name only looks generated would belong to its parent's tenant.
func TestRelisted_child_has_the_run_id_of_its_parent(t *testing.T) {
	t.Parallel()
	child := &workflowpb.WorkflowExecutionInfo{ParentExecution: &commonpb.WorkflowExecution{WorkflowId: "parent", RunId: "run"}}
	r := &relister{keeper: new(Keeper)}
	if ev := r.eventOf(child); ev.ParentID != "parent" || ev.ParentRunID != "run" {
		t.Errorf("got the parent %q with the run %q", ev.ParentID, ev.ParentRunID)
	}
}
