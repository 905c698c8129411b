package interceptors

import (
	"runtime"
	"testing"
	"time"

	sdktest "go.temporal.io/sdk/testsuite"
	"go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/notifier"
)

// The SDK reports a deadlock if a coroutine runs for a second. Allocations stand in for that time, because they do not
// depend on the machine.
//
//nolint:paralleltest // it counts the allocations of the whole process
func TestResultsThatArriveTogetherCostLinearTime(t *testing.T) {
	const calls = 2000 // Temporal's maximum of pending activities
	var published int
	var before, after runtime.MemStats
	observer := &resultObserver{publish: func(workflow.Context, notifier.Event) { published++ }}

	env := new(sdktest.WorkflowTestSuite).NewTestWorkflowEnvironment()
	env.SetWorkerOptions(worker.Options{DeadlockDetectionTimeout: time.Minute})
	env.SetTestTimeout(time.Minute)
	env.ExecuteWorkflow(func(ctx workflow.Context) error {
		var results []workflow.Settable
		for range calls {
			future, result := workflow.NewFuture(ctx)
			observer.observe(ctx, &activityCall{future: future})
			results = append(results, result)
		}
		if err := workflow.Sleep(ctx, time.Second); err != nil {
			return err
		}
		runtime.ReadMemStats(&before)
		for _, result := range results {
			result.SetError(workflow.ErrCanceled)
		}
		defer runtime.ReadMemStats(&after)
		return workflow.Sleep(ctx, time.Second)
	})

	if err := env.GetWorkflowError(); err != nil || published != calls {
		t.Fatalf("got %v and %d events; want %d", err, published, calls)
	}
	if perCall := (after.Mallocs - before.Mallocs) / calls; perCall > 100 {
		t.Errorf("got %d allocations for each result; want a few", perCall)
	}
}
