package sdkside

import (
	"testing"
	"time"

	"go.temporal.io/sdk/testsuite"
	"go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"
)

func TestWithoutDeadlockDetection_outlasts_the_timeout(t *testing.T) {
	t.Parallel()
	const timeout = 2 * time.Second
	env := new(testsuite.WorkflowTestSuite).NewTestWorkflowEnvironment()
	env.SetWorkerOptions(worker.Options{DeadlockDetectionTimeout: timeout})
	env.SetTestTimeout(time.Minute)
	hasRun := false
	block := func() {
		<-time.After(timeout + timeout/10)
		hasRun = true
	}
	env.ExecuteWorkflow(func(ctx workflow.Context) error {
		workflow.SideEffect(ctx, func(ctx workflow.Context) any {
			WithoutDeadlockDetection(ctx, block)
			return nil
		})
		return nil
	})
	if err := env.GetWorkflowError(); err != nil || !hasRun {
		t.Errorf("got %v, and the function has run: %t; want no deadlock", err, hasRun)
	}
}
