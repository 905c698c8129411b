package locks

import (
	"context"
	"testing"

	workflowpb "go.temporal.io/api/workflow/v1"
	"go.temporal.io/api/workflowservice/v1"
	"google.golang.org/grpc"

	"github.com/compozy/temporal-redis/cmd/temporal-redis/internal/deadlock"
	"github.com/compozy/temporal-redis/locking"
)

func TestHolder_between_two_activities_does_not_wait_for_its_child(t *testing.T) {
	t.Parallel()
	blockedChild := []pendingActivity{{waits: make([]deadlock.Wait, 1)}}
	for runsCode, want := range map[bool]int{true: 0, false: 1} {
		family := familyActivities{ofDescendants: blockedChild, runsCode: runsCode}
		if got := len(family.waitsOf(locking.Held{})); got != want {
			t.Errorf("with a workflow task: %v, got %d waits; want %d", runsCode, got, want)
		}
	}
}

// oneWorkflowTask is a Temporal server on which all workflows are open, and only one has a workflow task.
type oneWorkflowTask struct {
	workflowservice.WorkflowServiceClient
	workflowID string
}

func (s oneWorkflowTask) DescribeWorkflowExecution(
	_ context.Context, request *workflowservice.DescribeWorkflowExecutionRequest, _ ...grpc.CallOption,
) (*workflowservice.DescribeWorkflowExecutionResponse, error) {
	response := new(workflowservice.DescribeWorkflowExecutionResponse)
	if request.GetExecution().GetWorkflowId() == s.workflowID {
		response.PendingWorkflowTask = &workflowpb.PendingWorkflowTaskInfo{Attempt: 1}
	}
	return response, nil
}

func TestHolder_counts_as_working_if_it_or_a_child_has_a_workflow_task(t *testing.T) {
	t.Parallel()
	for working, want := range map[string]bool{"parent": true, "first": true, "last": true, "unrelated": false} {
		parent := runState{runsCode: working == "parent", children: []string{"first", "last"}}
		family, err := newWaitReader(oneWorkflowTask{workflowID: working}, nil).ofFamily(t.Context(), parent, "parent")
		if err != nil || family.runsCode != want {
			t.Errorf("the %s workflow has a task: got %v, %v; want %v", working, family.runsCode, err, want)
		}
	}
}
