package compozy_test

import (
	"context"
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/testsuite"
)

func TestExample_shows_only_named_tasks_and_keeps_their_ids_across_attempts(t *testing.T) {
	t.Parallel()
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{Plugin: engineOptions("", prometheus.NewRegistry())})
	attempts := make(map[string]int) // by task execution id
	env.RegisterActivityWithOptions(func(context.Context) error { return nil }, activity.RegisterOptions{Name: "LoadTaskConfig"})
	env.RegisterActivityWithOptions(func(ctx context.Context) error {
		attempts[taskExecID(ctx)]++
		if activity.GetInfo(ctx).Attempt == 1 {
			return errors.New("the provider is busy")
		}
		return nil
	}, activity.RegisterOptions{Name: "ExecuteBasicTask"})
	env.ExecuteWorkflow(func(ctx workflow.Context) error {
		ctx = workflow.WithStartToCloseTimeout(ctx, time.Minute)
		err := workflow.ExecuteActivity(ctx, "LoadTaskConfig").Get(ctx, nil)
		return errors.Join(err, runTask(ctx, Task{ID: "draft"}), runTask(ctx, Task{ID: "review"}))
	})
	must(t, env.GetWorkflowError())

	if !slices.Equal(slices.Collect(maps.Values(attempts)), []int{2, 2}) {
		t.Errorf("got %v; want two ids with two attempts each", attempts)
	}
	var w notifier.Workflow
	for _, ev := range env.Events(t.Context(), "default-test-workflow-id", notifier.Event.EndsWorkflow) {
		w.Apply(ev)
	}
	if len(w.Tasks) != 2 || w.Tasks[0].Name != "draft" || w.Tasks[1].Name != "review" {
		t.Errorf("got the tasks %+v; want draft and review", w.Tasks)
	}
}
