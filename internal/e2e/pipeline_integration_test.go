//go:build integration

package e2e

import (
	"context"
	"reflect"
	"regexp"
	"testing"
	"time"

	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
)

// pipeline is the workflow of the recorded histories: a critical activity with a config, two
// parallel activities whose results a selector takes, a timer, a local activity, and an
// activity that fails. After a change, record the histories again.
func pipeline(ctx workflow.Context, refs []redisstate.Ref) (string, error) {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
		StartToCloseTimeout: 30 * time.Second,
		RetryPolicy:         &temporal.RetryPolicy{InitialInterval: 10 * time.Millisecond, MaximumAttempts: 2},
	})
	ctx = workflow.WithLocalActivityOptions(ctx, workflow.LocalActivityOptions{StartToCloseTimeout: 5 * time.Second})
	var first string
	step := interceptors.WithTask(interceptors.WithConfig(ctx, refs[0]), "first")
	if err := workflow.ExecuteActivity(interceptors.WithPolicy(step, interceptors.Critical), "read").Get(ctx, &first); err != nil {
		return "", err
	}
	a := workflow.ExecuteActivity(interceptors.WithTask(interceptors.WithConfig(ctx, refs[1]), "left"), "read")
	b := workflow.ExecuteActivity(interceptors.WithTask(interceptors.WithConfig(ctx, refs[2]), "right"), "read")
	timer := workflow.NewTimer(ctx, 10*time.Millisecond)
	var left, right string
	var failed error
	selector := workflow.NewSelector(ctx)
	selector.AddFuture(a, func(f workflow.Future) { failed = f.Get(ctx, &left) })
	selector.AddFuture(b, func(f workflow.Future) { failed = f.Get(ctx, &right) })
	selector.AddFuture(timer, func(workflow.Future) {})
	for range 3 {
		selector.Select(ctx)
		if failed != nil {
			return "", failed
		}
	}
	var local string
	if err := workflow.ExecuteLocalActivity(ctx, shout, left).Get(ctx, &local); err != nil {
		return "", err
	}
	if err := workflow.ExecuteActivity(interceptors.WithTask(ctx, "broken"), "fail").Get(ctx, nil); err == nil {
		return "", temporal.NewApplicationError("the failing activity did not fail", "Unexpected")
	}
	return first + " " + local + " " + right, nil
}

func read(ctx context.Context) (string, error) {
	config, err := activities.Config[stepConfig](ctx)
	if err != nil {
		return "", err
	}
	return config.Text, nil
}

// readWithout replaces read on workers without the plugin. It returns a fixed text.
func readWithout(context.Context) (string, error) { return "plain", nil }

func shout(_ context.Context, text string) (string, error) { return text + "!", nil }

func fail(context.Context) error { return temporal.NewApplicationError("as planned", "Planned") }

// servePipeline starts a worker for pipeline, with read as the activity "read".
func (s *setup) servePipeline(t *testing.T, read any) {
	t.Helper()
	s.startWorker(t, sdkworker.Options{}, func(r sdkworker.Registry) {
		r.RegisterWorkflow(pipeline)
		register(r, "read", read)
		register(r, "fail", fail)
		r.RegisterActivity(shout)
	})
}

// runPipeline runs pipeline to its end and returns its events.
func (s *setup) runPipeline(ctx context.Context, t *testing.T) (client.WorkflowRun, []notifier.Event) {
	t.Helper()
	s.servePipeline(t, read)
	id := newID()
	collect := s.watch(ctx, t, id)
	run := s.startWith(ctx, t, client.StartWorkflowOptions{ID: id}, pipeline, s.save(ctx, t, pipelineConfigs...))
	var result string
	if err := run.Get(ctx, &result); err != nil || result != "one two! three" {
		t.Fatalf("got %q, %v; want the texts of the three configs", result, err)
	}
	return run, collect()
}

// pipelineConfigs are the configs that pipeline reads.
var pipelineConfigs = []redisstate.Entry{
	{ID: "e2e/first", Value: stepConfig{"one"}},
	{ID: "e2e/left", Value: stepConfig{"two"}},
	{ID: "e2e/right", Value: stepConfig{"three"}},
}

func TestPipelinePublishesEveryStatusAndMetric(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	s := newSetup(t, redistest.Start(t).URL())
	run, events := s.runPipeline(ctx, t)
	for i, ev := range events {
		if ev.RunID != run.GetRunID() || (i > 0 && ev.ID <= events[i-1].ID) {
			t.Errorf("event %d is %+v; want one of the run, with a higher id than the one before", i, ev)
		}
	}
	success := []string{"PENDING", "RUNNING", "SUCCESS", "SUCCESS!"} // a free lock adds no WAITING
	want := map[string][]string{
		"": {"PENDING", "RUNNING", "SUCCESS!"}, "first": success, "left": success, "right": success,
		"shout":  success[1:], // a local activity
		"broken": {"PENDING", "RUNNING", "FAILED", "RUNNING", "FAILED", "FAILED!"},
	}
	if got := statuses(t, events); !reflect.DeepEqual(got, want) {
		t.Errorf("got the statuses %v; want %v", got, want)
	}
	_, metrics := s.get(t, "/metrics")
	for _, pattern := range []string{
		`(?m)^redis_cache_hits\{cache="near"\} [1-9]`,
		`(?m)^redis_lock_contention_total \d`,
		`(?m)^redis_pubsub_msgs_total\{direction="published"\} [1-9]`,
		`(?m)^redis_pubsub_msgs_total\{direction="received"\} [1-9]`,
	} {
		if !regexp.MustCompile(pattern).MatchString(metrics) {
			t.Errorf("/metrics has nothing like %s", pattern)
		}
	}
}
