//go:build nightly

package browser

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"go.temporal.io/api/taskqueue/v1"
	"go.temporal.io/api/workflowservice/v1"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/log"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
)

// cluster is a Redis and a Temporal server with a worker, and a client without the plugin.
type cluster struct {
	t             *testing.T
	redis         *redistest.Server
	address       string
	client, plain client.Client
	publisher     notifier.Publisher
}

func newCluster(t *testing.T) *cluster {
	t.Helper()
	address, stop, err := devserver.Shared(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(stop)
	s := newScene(t)
	c := &cluster{t: t, redis: s.redis, address: address, publisher: s.publisher}
	_, c.client = startWorker(t, c.redis, address)
	c.plain, err = client.Dial(client.Options{HostPort: address, Logger: log.NewStructuredLogger(slog.New(slog.DiscardHandler))})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.plain.Close)
	return c
}

func (c *cluster) start(id string, workflowType any) client.WorkflowRun {
	c.t.Helper()
	run, err := c.client.ExecuteWorkflow(c.t.Context(), client.StartWorkflowOptions{ID: id, TaskQueue: c.t.Name()}, workflowType)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = c.plain.TerminateWorkflow(context.Background(), id, "", "") }) // it may have ended
	return run
}

func (c *cluster) open(query string) *tab {
	c.t.Helper()
	page := openPage(c.t, startServe(c.t, "--redis", c.redis.URL(), "--temporal", c.address).url+query)
	page.setViewport(desktop, 900, "light")
	return page
}

func registerBroken(w sdkworker.Worker) {
	w.RegisterWorkflow(panics)
	w.RegisterWorkflow(changesItsMind)
	w.RegisterWorkflow(delivers)
	w.RegisterWorkflow(backsUp)
	w.RegisterWorkflow(shipsSlowly)
	w.RegisterActivity(deliver)
}

func panics(workflow.Context) error { panic("nil map after deploy") }

var executions atomic.Int32

// changesItsMind starts a timer in its first execution and an activity in replays. Its panic forces a replay.
func changesItsMind(ctx workflow.Context) error {
	if executions.Add(1) > 1 {
		return delivers(ctx)
	}
	_ = workflow.Sleep(ctx, time.Millisecond)
	panic("once")
}

func deliver(context.Context) error { return errors.New("connection refused") }

// delivers retries three times within a second, and then waits for minutes.
func delivers(ctx workflow.Context) error {
	retry := &temporal.RetryPolicy{InitialInterval: time.Millisecond, BackoffCoefficient: 700, MaximumInterval: time.Hour}
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{StartToCloseTimeout: time.Minute, RetryPolicy: retry})
	return workflow.ExecuteActivity(ctx, deliver).Get(ctx, nil)
}

func TestPage_shows_workflows_that_keep_failing(t *testing.T) {
	c := newCluster(t)
	c.start("panics", panics)
	c.start("not-deterministic", changesItsMind)
	c.start("unregistered", "Invoice")
	c.start("webhook", delivers)
	page := c.open("/")
	page.waitForText("#filters", "All4\nFailing4")
	page.waitForText("#list", "Needs attention 4")
	for id, want := range map[string]string{
		"panics":            "nil map after deploy",
		"not-deterministic": "TMPRL1100",
		"unregistered":      "unable to find workflow type: Invoice",
		"webhook":           "connection refused; 3 failures in a row; next attempt in ",
	} {
		page.waitForText("#list a[title="+id+"]", want)
		page.click("#list a[title=" + id + "]")
		page.waitForText("#reason", want)
		page.waitForText("#facts", "Failing")
	}
	page.checkLayouts("failing")
}

func backsUp(workflow.Context) error { return errors.New("the bucket does not exist") }

func TestPage_shows_a_cron_workflow_whose_runs_fail(t *testing.T) {
	c := newCluster(t)
	options := client.StartWorkflowOptions{ID: "backup", TaskQueue: t.Name(), CronSchedule: "@every 3s", WorkflowExecutionTimeout: time.Minute}
	if _, err := c.client.ExecuteWorkflow(t.Context(), options, backsUp); err != nil {
		t.Fatal(err)
	}
	page := c.open("/?workflow=backup")
	page.waitForText("#list", "Needs attention 1")
	page.waitForText("#reason", "previous run failed: the bucket does not exist")
	page.waitForText("#facts", "Failing")
}

func TestPage_never_shows_a_terminated_workflow_as_running_beside_its_row(t *testing.T) {
	c := newCluster(t)
	c.start("stuck", unserved)
	page := c.open("/?workflow=another")
	page.waitForText("#list", "stuck")
	if err := c.plain.TerminateWorkflow(t.Context(), "stuck", "", "INC-4711"); err != nil {
		t.Fatal(err)
	}
	page.waitForText("#list", "Ended 1\nstuck\nTerminated\nterminated: INC-4711")
	page.run(`window.shown = new Set();
		new MutationObserver(() => shown.add(document.querySelector('#facts .status')?.textContent))
			.observe(document.getElementById('facts'), { childList: true, subtree: true, characterData: true })`)
	page.click("#list a")
	page.waitForText("#facts", "Terminated")
	if got := get[string](page, `[...shown].filter(Boolean).join()`); got != "Terminated" {
		t.Errorf("got the statuses %q; want only Terminated", got)
	}
}

// A worker takes the task, publishes that it waits, and is killed. The test lasts until Temporal's last sign of it is 70 s old.
func TestPage_shows_the_task_of_a_killed_worker_as_unknown(t *testing.T) {
	c := newCluster(t)
	run := c.start("orphan", shipsSlowly)
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	_, err := c.plain.WorkflowService().PollActivityTaskQueue(ctx, &workflowservice.PollActivityTaskQueueRequest{
		Namespace: "default", TaskQueue: &taskqueue.TaskQueue{Name: "killed"}, Identity: "7@killed",
	})
	if err != nil {
		t.Fatal(err)
	}
	err = c.publisher.Publish(notifier.Event{
		WorkflowID: "orphan", RunID: run.GetRunID(), TaskID: "ship", ActivityType: "ship", Call: 1, Attempt: 1,
		Status: notifier.StatusWaiting, Reason: "lock", Wait: &notifier.Wait{Lock: "anthropic", Places: 5},
	})
	if err != nil {
		t.Fatal(err)
	}
	page := c.open("/?workflow=orphan")
	page.waitForStatus("ship", "WAITING")
	page.timeout = 3 * time.Minute
	page.waitForText("#list", "Needs attention 1\norphan\nUnknown\nship: state unknown: no sign of worker 7@killed for 1m")
	page.waitForStatus("ship", "UNKNOWN")
	page.waitForText("#filters", "All1\nUnknown1")
	page.checkLayouts("unknown")
}

func TestPage_does_not_take_a_deleted_log_for_a_running_workflow(t *testing.T) {
	s := newScene(t)
	s.start("silent", "Order", "", 20).task(1, "ship", 1, notifier.StatusRunning, "")
	page := openPage(t, s.serve().url+"/?workflow=silent")
	page.setViewport(desktop, 900, "light")
	page.waitForStatus("ship", "RUNNING")

	if err := s.redis.Client(t).FlushAll(t.Context()).Err(); err != nil {
		t.Fatal(err)
	}
	page.waitForText("main", "its events are no longer in Redis")
	page.waitForStatus("ship", "UNKNOWN")
	page.waitUntil(`!document.querySelector('main .status.RUNNING')`)
	page.checkLayouts("deleted")
}

func shipsSlowly(ctx workflow.Context) error {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{TaskQueue: "killed", StartToCloseTimeout: time.Hour})
	return workflow.ExecuteActivity(ctx, "ship").Get(ctx, nil)
}
