package activities_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/testsuite"
)

func TestMisuse_is_explained_once(t *testing.T) {
	t.Parallel()
	_, err := activities.Fence(t.Context())
	if !errors.Is(err, activities.ErrNoPlugin) || strings.Count(err.Error(), activities.ErrNoPlugin.Error()) != 1 {
		t.Errorf("got %v; want ErrNoPlugin, with its text once", err)
	}
	converter := temporal.GetDefaultFailureConverter()
	failure := converter.ErrorToFailure(err)
	if !strings.Contains(failure.GetMessage(), activities.ErrNoPlugin.Error()) {
		t.Errorf("got the message %q; want the explanation there, for status events", failure.GetMessage())
	}
	if got := converter.FailureToError(failure); got.Error() != err.Error() {
		t.Errorf("a workflow gets %q; want %q", got, err)
	}
}

func TestMisuse_in_a_standalone_activity_has_a_remedy_without_a_workflow(t *testing.T) {
	t.Parallel()
	env := testsuite.NewActivityEnvironment(t, testsuite.Options{})
	env.SetExecuteActivitiesInWorkflow(false)
	got := map[error]error{}
	err := runActivity(env, func(ctx context.Context) error {
		_, got[activities.ErrNoConfig] = activities.Config[int](ctx)
		_, got[activities.ErrNoLease] = activities.Fence(ctx)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for want, err := range got {
		if !errors.Is(err, want) || !strings.Contains(err.Error(), "standalone") {
			t.Errorf("got %v; want a remedy for standalone activities, in an error that matches %q", err, want)
		}
	}
}

func TestFence_in_a_local_activity_advises_a_regular_activity(t *testing.T) {
	t.Parallel()
	env := testsuite.NewWorkflowEnvironment(t, testsuite.Options{})
	var got error
	fence := func(ctx context.Context) error {
		_, got = activities.Fence(ctx)
		return nil
	}
	env.ExecuteWorkflow(func(ctx workflow.Context) error {
		return interceptors.RunLocked(ctx, "customer", func(ctx workflow.Context) error {
			ctx = workflow.WithLocalActivityOptions(ctx, workflow.LocalActivityOptions{StartToCloseTimeout: time.Minute})
			return workflow.ExecuteLocalActivity(ctx, fence).Get(ctx, nil)
		})
	})
	if err := env.GetWorkflowError(); err != nil {
		t.Fatal(err)
	}
	if !errors.Is(got, activities.ErrNoLease) || !strings.Contains(got.Error(), "workflow.ExecuteActivity") {
		t.Errorf("got %v; want ErrNoLease, with the advice to use workflow.ExecuteActivity", got)
	}
}
