//go:build integration

package compozy_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"runtime/pprof"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/log"
	"go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
)

// These tests are about WakeOnEnd and Woken, which users copy from docs/compozy.md.

func TestWakeOnEnd_wakes_the_waiters_of_a_task_and_then_those_of_the_workflow(t *testing.T) {
	t.Parallel()
	e := startEngine(t)
	forDraft := WakeOnEnd(e.ctx, e.workflowID, "draft")
	forReview := WakeOnEnd(e.ctx, e.workflowID, "review")
	forWorkflow := WakeOnEnd(e.ctx, e.workflowID, "")
	e.run(draftThenReview)

	e.await("draft", notifier.StatusRunning)
	wantAsleep(forDraft, t, "the waiter for the running draft")
	e.endAttempt(nil)
	wantWoken(forDraft, t, "the waiter for the draft")

	e.await("review", notifier.StatusRunning)
	wantAsleep(forReview, t, "the waiter for the running review")
	wantAsleep(forWorkflow, t, "the waiter for the running workflow")
	e.endAttempt(nil)
	wantWoken(forReview, t, "the waiter for the review")
	wantWoken(forWorkflow, t, "the waiter for the workflow")
}

func TestWakeOnEnd_wakes_for_what_had_ended_before_the_call(t *testing.T) {
	t.Parallel()
	e := startEngine(t)
	e.run(draftThenReview)
	e.endAttempt(nil)
	e.await("review", notifier.StatusRunning)
	wantWoken(WakeOnEnd(e.ctx, e.workflowID, "draft"), t, "the late waiter for the draft")

	e.endAttempt(nil)
	e.await("", notifier.StatusSuccess)
	wantWoken(WakeOnEnd(e.ctx, e.workflowID, ""), t, "the late waiter for the workflow")
}

// A failed attempt may or may not be the task's last one, so the waiter has to query the database after each attempt.
func TestWakeOnEnd_wakes_after_each_attempt(t *testing.T) {
	t.Parallel()
	e := startEngine(t)
	waiter := WakeOnEnd(e.ctx, e.workflowID, "draft")
	e.run(draftThenReview)

	e.endAttempt(errors.New("the provider is busy"))
	wantWoken(waiter, t, "the waiter for the failed attempt")
	e.endAttempt(nil)
	wantWoken(waiter, t, "the waiter for the second attempt")
}

func TestWakeOnEnd_wakes_a_subtask_and_unsubscribes_when_its_activity_ends(t *testing.T) {
	t.Parallel()
	e := startEngine(t)
	e.run(draftBesideSubtask)
	e.await("subtask", notifier.StatusRunning)
	e.endAttempt(nil)
	e.await("", notifier.StatusSuccess)

	e.events.Close()
	awaitSubscribers(t, e.redis, e.workflowID, 0)
}

func TestWakeOnEnd_returns_its_context_without_the_plugin(t *testing.T) {
	t.Parallel()
	ctx := WakeOnEnd(t.Context(), "article", "draft")
	if ctx != t.Context() || Woken(ctx) != nil {
		t.Errorf("got the context %v and the channel %v; want the same context and nil", ctx, Woken(ctx))
	}
}

func TestWakeOnEnd_does_not_wait_for_an_unavailable_Redis(t *testing.T) {
	t.Parallel()
	outages := map[string]func(*redistest.Server) error{
		"killed": func(server *redistest.Server) error { server.Kill(); return nil },
		"frozen": (*redistest.Server).Pause,
	}
	for name, startOutage := range outages {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := redistest.Start(t)
			plugin := newEnginePlugin(t, server)
			defer server.Kill() // otherwise closing the plugin waits for the frozen server
			must(t, startOutage(server))

			ctx, cancel := context.WithCancel(WithPlugin(t.Context(), plugin))
			defer cancel()
			stopwatch := testinfra.StartStopwatch(t)
			waiter := labeledWakeOnEnd(ctx, t.Name(), "article", "draft")
			if elapsed := stopwatch.Elapsed(); elapsed > 2*time.Second { // Subscribe waits for 5 s
				t.Errorf("WakeOnEnd took %v; want it to return immediately", elapsed)
			}

			cancel()
			awaitEndOfGoroutines(t, t.Name(), "compozy_test.WakeOnEnd")
			wantAsleep(waiter, t, "the waiter during the outage")
		})
	}
}

func TestWakeOnEnd_leaves_no_goroutine_or_subscription_after_its_context(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	plugin := newEnginePlugin(t, server)
	// The first subscription starts the goroutines of the hub's connection, which belong to the plugin.
	hub, err := plugin.Subscriber(t.Context())
	must(t, err)
	_, err = hub.Subscribe(t.Context(), "another")
	must(t, err)

	// A caller that has stopped polling no longer reads the channel, so more attempts end than the channel can hold.
	publisher, err := plugin.Publisher(t.Context())
	must(t, err)
	for call := range int64(3) {
		must(t, publisher.Publish(notifier.Event{WorkflowID: "article", TaskID: "draft", Call: call + 1, Status: notifier.StatusFailed}))
	}
	must(t, publisher.Flush(t.Context()))

	ctx, cancel := context.WithCancel(WithPlugin(t.Context(), plugin))
	defer cancel()
	waiter := labeledWakeOnEnd(ctx, t.Name(), "article", "draft")
	awaitSubscribers(t, server, "article", 1)
	testinfra.Eventually(t, "the waiter is woken", func() bool { return len(Woken(waiter)) > 0 })
	if goroutinesOf(t, t.Name(), "compozy_test.WakeOnEnd") == "" {
		t.Fatal("got no labeled goroutine of WakeOnEnd, so this test could not see a leak")
	}

	cancel()
	awaitEndOfGoroutines(t, t.Name(), "github.com/compozy/temporal-redis")
	awaitSubscribers(t, server, "article", 0)
}

// engine is a worker with the options of the page, for one workflow. The test decides when the attempts of its tasks end.
type engine struct {
	t          *testing.T
	ctx        context.Context // has the plugin, and bounds all waits
	redis      *redistest.Server
	temporal   client.Client
	workflowID string // also the name of the task queue
	events     *notifier.Subscription
	results    chan error // the results of the attempts of ExecuteBasicTask
}

func startEngine(t *testing.T) *engine {
	t.Helper()
	address, stop, err := devserver.Shared(t.Context())
	must(t, err)
	t.Cleanup(stop)

	e := &engine{t: t, redis: redistest.Start(t), workflowID: rand.Text(), results: make(chan error)}
	plugin := newEnginePlugin(t, e.redis)
	e.temporal, err = client.Dial(client.Options{
		HostPort:          address,
		ConnectionOptions: devserver.Connection(),
		Plugins:           []client.Plugin{plugin},
		Logger:            log.NewStructuredLogger(slog.New(slog.NewTextHandler(testinfra.FailureLog(t), nil))),
	})
	must(t, err)
	t.Cleanup(e.temporal.Close)

	ctx, cancel := context.WithTimeout(WithPlugin(t.Context(), plugin), 2*attemptTimeout)
	t.Cleanup(cancel)
	e.ctx = ctx
	hub, err := plugin.Subscriber(ctx)
	must(t, err)
	e.events, err = hub.Subscribe(ctx, e.workflowID)
	must(t, err)

	w := worker.New(e.temporal, e.workflowID, worker.Options{
		BackgroundActivityContext: WithPlugin(context.Background(), plugin),
		DeadlockDetectionTimeout:  time.Minute,
	})
	w.RegisterWorkflow(draftThenReview)
	w.RegisterWorkflow(draftBesideSubtask)
	w.RegisterActivityWithOptions(e.executeBasicTask, activity.RegisterOptions{Name: "ExecuteBasicTask"})
	w.RegisterActivityWithOptions(e.executeSubtask, activity.RegisterOptions{Name: "ExecuteSubtask"})
	must(t, w.Start())
	t.Cleanup(w.Stop)
	return e
}

func (e *engine) executeBasicTask() error {
	select {
	case err := <-e.results:
		return err
	case <-e.ctx.Done():
		return e.ctx.Err()
	}
}

// executeSubtask waits for its sibling without polling, so only a status event lets it succeed.
func (e *engine) executeSubtask(ctx context.Context) error {
	ctx = WakeOnEnd(ctx, activity.GetInfo(ctx).WorkflowExecution.ID, "draft")
	select {
	case <-Woken(ctx):
		return nil
	case <-e.ctx.Done():
		return e.ctx.Err()
	}
}

func (e *engine) run(definition func(workflow.Context) error) {
	e.t.Helper()
	_, err := e.temporal.ExecuteWorkflow(e.ctx, client.StartWorkflowOptions{ID: e.workflowID, TaskQueue: e.workflowID}, definition)
	must(e.t, err)
}

// endAttempt waits until an attempt of ExecuteBasicTask is running, and makes it return the result.
func (e *engine) endAttempt(result error) {
	e.t.Helper()
	select {
	case e.results <- result:
	case <-e.ctx.Done():
		e.t.Fatal("no attempt has started")
	}
}

// await waits for a status of a task, or of the workflow if task is "".
func (e *engine) await(task string, status notifier.Status) {
	e.t.Helper()
	for event := range e.events.Events() {
		if event.TaskID == task && event.Status == status {
			return
		}
	}
	e.t.Fatalf("the task %q has not become %s: %v", task, status, e.events.Err())
}

// attemptTimeout is the time after which Temporal retries an attempt that a stalled server has lost.
const attemptTimeout = time.Minute

func draftThenReview(ctx workflow.Context) error {
	ctx = workflow.WithStartToCloseTimeout(ctx, attemptTimeout)
	if err := runTask(ctx, Task{ID: "draft"}); err != nil {
		return err
	}
	return runTask(ctx, Task{ID: "review"})
}

func draftBesideSubtask(ctx workflow.Context) error {
	ctx = workflow.WithStartToCloseTimeout(ctx, attemptTimeout)
	subtask := workflow.ExecuteActivity(temporalredis.WithTask(ctx, "subtask"), "ExecuteSubtask")
	return errors.Join(runTask(ctx, Task{ID: "draft"}), subtask.Get(ctx, nil))
}

// newEnginePlugin returns a plugin with the options of the page, which has a database of its own.
func newEnginePlugin(t *testing.T, server *redistest.Server) *temporalredis.Plugin {
	t.Helper()
	options := engineOptions("redis://"+server.Addr()+"/1", prometheus.NewRegistry())
	options.TemporalNamespace = "default"
	options.Environment = func(string) (string, bool) { return "", false }
	options.Logger = slog.New(slog.NewTextHandler(testinfra.FailureLog(t), nil))
	plugin, err := temporalredis.NewPlugin(options)
	must(t, err)
	t.Cleanup(func() { _ = plugin.Close(context.Background()) })
	return plugin
}

func wantWoken(waiter context.Context, t *testing.T, who string) {
	t.Helper()
	select {
	case <-Woken(waiter):
	case <-waiter.Done():
		t.Fatalf("%s was not woken", who)
	}
}

func wantAsleep(waiter context.Context, t *testing.T, who string) {
	t.Helper()
	if len(Woken(waiter)) > 0 {
		t.Errorf("%s was woken", who)
	}
}

// awaitSubscribers waits until that many connections have subscribed to the events of a workflow.
func awaitSubscribers(t *testing.T, server *redistest.Server, workflowID string, want int64) {
	t.Helper()
	admin := server.Client(t)
	channel := "workflow:" + workflowID
	testinfra.Eventually(t, fmt.Sprintf("the workflow's channel has %d subscribers", want), func() bool {
		counts, err := admin.PubSubNumSub(t.Context(), channel).Result()
		return err == nil && counts[channel] == want
	})
}

// labeledWakeOnEnd calls WakeOnEnd with a profiler label, which all goroutines that it starts inherit. The label
// distinguishes them from the goroutines of parallel tests.
func labeledWakeOnEnd(ctx context.Context, label, workflowID, task string) context.Context {
	pprof.SetGoroutineLabels(pprof.WithLabels(ctx, pprof.Labels("test", label)))
	defer pprof.SetGoroutineLabels(ctx)
	return WakeOnEnd(ctx, workflowID, task)
}

// awaitEndOfGoroutines waits until goroutinesOf finds nothing.
func awaitEndOfGoroutines(t *testing.T, label, function string) {
	t.Helper()
	stacks := func() string { return goroutinesOf(t, label, function) }
	testinfra.Eventually(t, "the goroutines have ended", func() bool { return stacks() == "" }, stacks)
}

// goroutinesOf returns the stacks of the goroutines that have the label, and are in a function whose name contains function.
func goroutinesOf(t *testing.T, label, function string) string {
	t.Helper()
	var profile, found strings.Builder
	must(t, pprof.Lookup("goroutine").WriteTo(&profile, 1))
	for stack := range strings.SplitSeq(profile.String(), "\n\n") {
		if strings.Contains(stack, `"`+label+`"`) && strings.Contains(stack, function) {
			found.WriteString(stack + "\n\n")
		}
	}
	return found.String()
}
