//go:build integration

package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/attribute"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

type stepConfig struct {
	Text string `json:"text"`
}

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
		r.RegisterActivityWithOptions(read, activity.RegisterOptions{Name: "read"})
		r.RegisterActivityWithOptions(fail, activity.RegisterOptions{Name: "fail"})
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
		t.Fatalf("got %q, %v", result, err)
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
	s := newSetup(t, redistest.Start(t).URL(), nil)
	run, events := s.runPipeline(ctx, t)
	for i, ev := range events {
		if ev.RunID != run.GetRunID() || (i > 0 && ev.ID <= events[i-1].ID) {
			t.Errorf("event %d is %+v", i, ev)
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

// The spans of Temporal and Redis share one trace, which contains no part of a config, a
// password or a key.
func TestTraceIncludesRedisAndNoValues(t *testing.T) {
	t.Parallel()
	const canary = "canary-93ab51"
	ctx := testContext(t)
	spans := tracetest.NewInMemoryExporter()
	provider := sdktrace.NewTracerProvider(sdktrace.WithSyncer(spans))
	server := redistest.Start(t, redistest.WithPassword(canary))
	s := newSetup(t, server.URL(), func(o *worker.Options) {
		o.TracerProvider = provider
		o.Redis.Password = canary
		o.Redis.NearCacheBytes = -1 // every read goes to Redis
	})
	s.servePipeline(t, read)

	ctx, root := provider.Tracer("test").Start(ctx, "root")
	refs := s.save(ctx, t, redisstate.Entry{ID: "e2e/" + canary, Value: stepConfig{canary}})
	run := s.start(ctx, t, pipeline, []redisstate.Ref{refs[0], refs[0], refs[0]})
	must(t, run.Get(ctx, nil))
	root.End()

	trace := root.SpanContext().TraceID()
	var activitySpans, redisInActivities int
	parents := map[string]string{}
	for _, span := range spans.GetSpans() {
		parents[span.SpanContext.SpanID().String()] = span.Name
	}
	for _, span := range spans.GetSpans() {
		text := fmt.Sprint(span.Name, span.Attributes, span.Events, span.Status)
		if strings.Contains(text, canary) {
			t.Errorf("span %s contains the canary: %s", span.Name, text)
		}
		if span.SpanContext.TraceID() != trace {
			continue
		}
		if strings.HasPrefix(span.Name, "RunActivity:") {
			activitySpans++
		}
		isRedis := slices.ContainsFunc(span.Attributes, func(kv attribute.KeyValue) bool {
			return kv.Key == "db.system.name" && kv.Value.AsString() == "redis"
		})
		if isRedis && strings.HasPrefix(parents[span.Parent.SpanID().String()], "RunActivity:read") {
			redisInActivities++
		}
	}
	if activitySpans < 4 || redisInActivities == 0 {
		t.Errorf("got %d activity spans with %d Redis spans in the root's trace; want at least 4 and 1",
			activitySpans, redisInActivities)
	}

	// The server must need the password, or the check above proves nothing.
	if err := redis.NewClient(&redis.Options{Addr: server.Addr()}).Ping(ctx).Err(); err == nil {
		t.Error("the server asks for no password")
	}
}

// The files in deploy/redis work as docs/deploying.md says. Their user may run every command
// that a worker needs, and has the rules that docs/acl.md shows.
func TestPipelineRunsOnTheConfigurationInDeploy(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	settings, err := filepath.Abs("../../deploy/redis/redis.conf")
	must(t, err)
	users, err := os.ReadFile("../../deploy/redis/users.acl")
	must(t, err)
	server := redistest.Start(t, redistest.WithConfig("include", settings), redistest.WithACLFile(strings.Split(string(users), "\n")...))
	s := newSetup(t, server.URLFor("worker", "SECRET"), nil)
	s.runPipeline(ctx, t)
	if report, err := s.plugin.Inspect(ctx); err != nil || len(report.Findings) > 0 {
		t.Errorf("got the findings %v, %v; want none", report.Findings, err)
	}
	if denied, err := server.ControlClient(t).Do(ctx, "acl", "log").Slice(); err != nil || len(denied) > 0 {
		t.Errorf("got the refused commands %v, %v; want none", denied, err)
	}
	if err := server.Client(t).Ping(ctx).Err(); err == nil {
		t.Error("Redis answers without a password")
	}
	page, err := os.ReadFile("../../docs/acl.md")
	must(t, err)
	if _, worker, _ := strings.Cut(string(users), "\n"); !strings.Contains(string(page), "    "+worker) {
		t.Error("docs/acl.md has other rules for workers")
	}
}
