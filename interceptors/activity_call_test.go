package interceptors

import (
	"errors"
	"strings"
	"testing"

	"go.temporal.io/sdk/activity"
)

func TestWorkflowLockKey(t *testing.T) {
	t.Parallel()
	info := func(ns, id string) activity.Info {
		i := activity.Info{Namespace: ns}
		i.WorkflowExecution.ID = id
		return i
	}
	a, errA := workflowLockKey(info("a", "b/c"))
	b, errB := workflowLockKey(info("a/b", "c"))
	if errA != nil || errB != nil || a == b {
		t.Errorf("two workflows have the lock %q (%v, %v)", a, errA, errB)
	}
	long, err := workflowLockKey(info("default", strings.Repeat("x", 5000)))
	if err != nil || len(long) > 100 {
		t.Errorf("got a lock name of %d bytes, %v for a long id", len(long), err)
	}
	if _, err := workflowLockKey(info("default", "")); !errors.Is(err, errNoWorkflow) {
		t.Errorf("got %v for an activity without a workflow", err)
	}
}
