package activities_test

import (
	"context"
	"testing"
	"time"

	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/testsuite"
)

func pinConfigs(context.Context, []string) (int, error)    { return 42, nil }
func deleteConfigs(context.Context, []string) (int, error) { return 42, nil }
func extendConfigs(context.Context, []string) (int, error) { return 42, nil }
func holdStep(context.Context, []string) (int, error)      { return 42, nil }

// The SDK takes the name of each registered Go function as an alias, so the plugin's must not match a program's activity.
func TestActivity_named_deleteConfigs_is_the_programs_own(t *testing.T) {
	t.Parallel()
	for i, own := range []any{pinConfigs, deleteConfigs, extendConfigs, holdStep} {
		env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
		env.RegisterActivity(own)
		env.ExecuteWorkflow(func(ctx workflow.Context) (n int, err error) {
			err = workflow.ExecuteActivity(workflow.WithScheduleToCloseTimeout(ctx, time.Minute), own, []string{"a"}).Get(ctx, &n)
			return n, err
		})
		var got int
		if err := env.GetWorkflowResult(&got); err != nil || got != 42 {
			t.Errorf("activity %d: got %d, %v; want 42", i, got, err)
		}
	}
}
