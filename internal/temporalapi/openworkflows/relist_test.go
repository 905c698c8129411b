package openworkflows

import (
	"testing"
	"time"

	commonpb "go.temporal.io/api/common/v1"
	workflowpb "go.temporal.io/api/workflow/v1"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/compozy/temporal-redis/notifier"
)

// Without it, a child whose name only looks generated would belong to its parent's tenant.
func TestRelisted_child_has_the_run_id_of_its_parent(t *testing.T) {
	t.Parallel()
	child := &workflowpb.WorkflowExecutionInfo{ParentExecution: &commonpb.WorkflowExecution{WorkflowId: "parent", RunId: "run"}}
	r := &relister{keeper: new(Keeper)}
	if ev := r.eventOf(lostRun{listedRun: child}); ev.ParentID != "parent" || ev.ParentRunID != "run" {
		t.Errorf("got the parent %q with the run %q", ev.ParentID, ev.ParentRunID)
	}
}

func TestRelisted_run_starts_when_its_wait_is_over(t *testing.T) {
	t.Parallel()
	created := time.Now().Add(-2 * time.Hour)
	past, future := created.Add(time.Hour), created.Add(24*time.Hour)
	for name, c := range map[string]struct {
		due, started, next time.Time
		status             notifier.Status
	}{
		"no delay":        {due: created, started: created, status: notifier.StatusRunning},
		"after the delay": {due: past, started: past, status: notifier.StatusRunning},
		"in the delay":    {due: future, next: future, status: notifier.StatusPending},
	} {
		info := &workflowpb.WorkflowExecutionInfo{StartTime: timestamppb.New(created), ExecutionTime: timestamppb.New(c.due)}
		ev := (&relister{keeper: new(Keeper)}).eventOf(lostRun{listedRun: info})
		if ev.Status != c.status || !ev.Started.Equal(c.started) || !ev.NextAttempt.Equal(c.next) || !ev.RunCreated.Equal(created) {
			t.Errorf("%s: got %s, created %v, started %v, due %v; want %+v", name, ev.Status, ev.RunCreated, ev.Started, ev.NextAttempt, c)
		}
	}
}
