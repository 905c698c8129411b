package activities_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/interceptor"
	sdktestsuite "go.temporal.io/sdk/testsuite"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/temporalapi/wiring"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/testsuite"
	"github.com/compozy/temporal-redis/worker"
)

// runActivity runs code as the activity of an environment, and returns its error.
func runActivity(env *testsuite.ActivityEnvironment, code func(context.Context) error) error {
	env.RegisterActivityWithOptions(code, activity.RegisterOptions{Name: "act"})
	_, err := env.ExecuteActivity("act")
	return err
}

func TestProgress_fails_no_activity_whose_events_cannot_be_published(t *testing.T) {
	t.Parallel()
	withoutTenant := func(id string) string { return strings.SplitN(id, "-", 2)[1] } // panics without an id
	for name, test := range map[string]struct {
		isStandalone bool
		workflowID   func(string) string
	}{
		"a standalone activity":            {isStandalone: true},
		"the same, with a mapping of ids":  {isStandalone: true, workflowID: withoutTenant},
		"an id that is mapped to nothing":  {workflowID: func(string) string { return "" }},
		"an id that is too long for Redis": {workflowID: func(id string) string { return strings.Repeat(id, 100) }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := testsuite.NewActivityEnvironment(t, testsuite.Options{Plugin: worker.Options{WorkflowID: test.workflowID}})
			env.SetExecuteActivitiesInWorkflow(!test.isStandalone)
			if err := runActivity(env, func(ctx context.Context) error { return activities.Progress(ctx, "half") }); err != nil {
				t.Error(err)
			}
		})
	}
}

type closedHost struct{ wiring.NoRedis }

func (closedHost) Enter() (wiring.Resources, func(), error) {
	return wiring.Resources{}, nil, worker.ErrNotRunning
}

func TestProgress_fails_no_activity_that_starts_after_its_plugin_has_closed(t *testing.T) {
	t.Parallel()
	closed, err := interceptors.NewWorker(closedHost{}, interceptors.Options{Registerer: prometheus.NewRegistry()})
	if err != nil {
		t.Fatal(err)
	}
	env := new(sdktestsuite.WorkflowTestSuite).NewTestActivityEnvironment()
	env.SetWorkerOptions(sdkworker.Options{Interceptors: []interceptor.WorkerInterceptor{closed}})
	env.RegisterActivity(activities.Progress)
	if _, err := env.ExecuteActivity(activities.Progress, "half"); err != nil {
		t.Error(err)
	}
}

type closedPublisher struct{}

func (closedPublisher) Publish(notifier.Event) error { return notifier.ErrClosed }

func TestProgress_fails_no_activity_that_outlives_its_publisher(t *testing.T) {
	t.Parallel()
	err := runActivity(testsuite.NewActivityEnvironment(t, testsuite.Options{}), func(ctx context.Context) error {
		return activities.Progress(notifier.NewContext(ctx, closedPublisher{}), "half")
	})
	if err != nil {
		t.Error(err)
	}
}

func TestProgress_reports_data_that_is_too_large(t *testing.T) {
	t.Parallel()
	var got error
	err := runActivity(testsuite.NewActivityEnvironment(t, testsuite.Options{}), func(ctx context.Context) error {
		got = activities.Progress(ctx, strings.Repeat("x", 1<<20))
		return nil
	})
	if err != nil || !errors.Is(got, notifier.ErrInvalidEvent) {
		t.Errorf("got %v, and %v from the activity; want ErrInvalidEvent", got, err)
	}
}
