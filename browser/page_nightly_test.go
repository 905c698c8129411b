//go:build nightly

package browser

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/log"
	"go.temporal.io/sdk/temporal"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/chromedp/chromedp"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// orderID contains markup that would run a script if the page did not escape it.
const orderID = `order 17 <img src="x" onerror="document.title='run'"> & co`

// order is a workflow with a task for each status. It waits for a signal before each further step.
func order(ctx workflow.Context) error {
	options := workflow.ActivityOptions{
		StartToCloseTimeout: time.Minute, RetryPolicy: &temporal.RetryPolicy{InitialInterval: time.Second, MaximumAttempts: 2},
	}
	run := func(ctx workflow.Context, name string) workflow.Future { return workflow.ExecuteActivity(ctx, name) }
	next := workflow.GetSignalChannel(ctx, "next")
	ctx = workflow.WithActivityOptions(ctx, options)
	critical := interceptors.WithPolicy(ctx, interceptors.Critical)

	options.StartToCloseTimeout, options.RetryPolicy = 300*time.Millisecond, &temporal.RetryPolicy{MaximumAttempts: 1}
	late := run(workflow.WithActivityOptions(ctx, options), "late")
	flaky := run(ctx, "check stock")
	charge := run(critical, "charge card")
	canceled, cancel := workflow.WithCancel(ctx)
	abandoned := run(canceled, "abandoned")
	if err := errors.Join(charge.Get(ctx, nil), flaky.Get(ctx, nil)); err != nil {
		return err
	}
	cancel()
	_, _ = late.Get(ctx, nil), abandoned.Get(ctx, nil) // both fail: timed out and canceled

	next.Receive(ctx, nil) // the test has paused Redis by now
	if err := run(critical, "ship").Get(ctx, nil); err != nil {
		return err
	}
	next.Receive(ctx, nil)
	for range steps {
		if err := run(ctx, "step").Get(ctx, nil); err != nil {
			return err
		}
	}
	return nil
}

// steps is the number of activities whose RUNNING and SUCCESS the test times.
const steps = 100

func register(w sdkworker.Worker) {
	ok := func(context.Context) error { return nil }
	for name, do := range map[string]func(context.Context) error{
		"charge card": ok,
		"ship":        ok,
		"late":        heartbeatUntilCanceled,
		"abandoned":   heartbeatUntilCanceled,
		"check stock": func(ctx context.Context) error {
			if activity.GetInfo(ctx).Attempt == 1 {
				return errors.New("the shelf <b>is</b> locked")
			}
			return nil
		},
		"step": func(_ context.Context) error {
			pause := time.NewTimer(50 * time.Millisecond)
			defer pause.Stop()
			<-pause.C
			return nil
		},
	} {
		w.RegisterActivityWithOptions(do, activity.RegisterOptions{Name: name})
	}
	w.RegisterWorkflow(order)
	w.RegisterWorkflow(parentOfUnserved)
	w.RegisterWorkflow(unserved)
}

func heartbeatUntilCanceled(ctx context.Context) error {
	ticker := time.NewTicker(100 * time.Millisecond)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			activity.RecordHeartbeat(ctx)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func TestPage_shows_each_status_of_a_run(t *testing.T) {
	redis := redistest.Start(t)
	address, stop, err := devserver.Shared(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(stop)
	plugin, c := startWorker(t, redis, address)
	locks, err := plugin.Locks(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	lease, err := locks.Acquire(t.Context(), "till")
	if err != nil {
		t.Fatal(err)
	}
	const id = orderID
	if _, err := c.ExecuteWorkflow(t.Context(), client.StartWorkflowOptions{ID: id, TaskQueue: t.Name()}, order); err != nil {
		t.Fatal(err)
	}
	next := func() {
		t.Helper()
		if err := c.SignalWorkflow(context.Background(), id, "", "next", nil); err != nil {
			t.Fatal(err)
		}
	}

	server := startServe(t, "--redis", redis.URL(), "--temporal", address)
	page := openPage(t, server.url)
	page.setViewport(1440, 900, "light")
	page.waitUntil(`document.querySelectorAll('#list a').length === 1`)
	page.do(chromedp.Evaluate[chromedp.Void](`document.querySelector('#list a').focus()`), chromedp.KeyEvent("\r"))
	page.waitForStatus("charge card", "WAITING")
	page.waitForStatus("abandoned", "RUNNING")
	page.waitForStatus("late", "TIMED_OUT")
	page.waitForStatus("check stock", "SUCCESS")
	if name := get[string](page, `document.getElementById('name').textContent`); name != id || get[int](page, `document.images.length`) != 0 {
		t.Errorf("the workflow id is shown as %q", name)
	}
	page.waitForText("#tasks", "the shelf <b>is</b> locked")
	page.checkLayouts("run")
	if err := lease.Release(t.Context()); err != nil {
		t.Fatal(err)
	}
	page.waitForStatus("charge card", "SUCCESS")
	page.waitForStatus("abandoned", "CANCELED")

	if err := redis.Pause(); err != nil {
		t.Fatal(err)
	}
	next()
	page.waitUntil(`document.getElementById('banner').textContent.startsWith('Redis is away')`)
	page.waitForStatus("ship", "PAUSED")
	if err := redis.Resume(); err != nil {
		t.Fatal(err)
	}
	page.waitForStatus("ship", "SUCCESS")
	page.waitUntil(`document.getElementById('banner').textContent === ''`)

	server.stop()
	page.waitUntil(`document.getElementById('banner').textContent.includes('server is lost')`)
	server.restart()
	page.waitUntil(`document.getElementById('banner').textContent === ''`)

	page.do(chromedp.Evaluate[chromedp.Void](recordChanges))
	next()
	page.waitUntil(`document.querySelector('#facts .SUCCESS') !== null`)
	logLatencies(t, plugin, id, page)
}

// parentOfUnserved has a child whose activity no worker takes.
func parentOfUnserved(ctx workflow.Context) error {
	ctx = workflow.WithChildOptions(ctx, workflow.ChildWorkflowOptions{WorkflowID: "shipment-1"})
	return workflow.ExecuteChildWorkflow(ctx, unserved).Get(ctx, nil)
}

func unserved(ctx workflow.Context) error {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{TaskQueue: "shipping", StartToCloseTimeout: time.Minute})
	return workflow.ExecuteActivity(ctx, "ship").Get(ctx, nil)
}

func TestPage_names_the_task_queue_that_no_worker_polls(t *testing.T) {
	redis := redistest.Start(t)
	address, stop, err := devserver.Shared(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(stop)
	_, c := startWorker(t, redis, address)
	for id, queue := range map[string]string{"order-1": t.Name(), "order-2": "orders"} {
		if _, err := c.ExecuteWorkflow(t.Context(), client.StartWorkflowOptions{ID: id, TaskQueue: queue}, parentOfUnserved); err != nil {
			t.Fatal(err)
		}
	}
	page := openPage(t, startServe(t, "--redis", redis.URL(), "--temporal", address).url+"/?workflow=order-2")
	page.setViewport(1440, 900, "light")
	page.waitForText("#reason", "No worker polls the task queue orders")
	page.waitForText("#list", "Needs attention 2")
	page.waitForText("#list", "No worker polls the task queue shipping")
	page.checkLayouts("no-worker")
	page.click("#list a[title=order-1]")
	page.waitForText("#tasks", "shipment-1")
	if text := get[string](page, `document.getElementById('reason').innerText`); text != "" {
		t.Errorf("got %q for a workflow that has a worker", text)
	}
}

// recordChanges is a script that records when the status in the newest row changes.
const recordChanges = `
window.seen = [];
new MutationObserver(() => {
	const rows = [...document.querySelectorAll('#tasks tbody tr')].filter(r => r.cells[0].textContent === 'step');
	const status = rows.at(-1)?.querySelector('.status').classList[1];
	const last = window.seen.at(-1);
	const changed = !last || last.row !== rows.length || last.status !== status;
	if (status && changed) window.seen.push({ row: rows.length, status, at: Date.now() });
}).observe(document.getElementById('tasks'), { childList: true, subtree: true, characterData: true });`

// logLatencies logs the time from publishing each status of the steps until the page showed it.
func logLatencies(t *testing.T, plugin *worker.Plugin, id string, page *tab) {
	t.Helper()
	seen := get[[]struct {
		Row    int
		Status notifier.Status
		At     int64
	}](page, `window.seen`)
	hub, err := plugin.Subscriber(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	events, err := hub.Read(t.Context(), id, 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	type transition struct {
		row    int
		status notifier.Status
	}
	times := make(map[transition]time.Time)
	rows := make(map[int64]int)
	for _, ev := range events {
		if ev.TaskID != "step" {
			continue
		}
		if rows[ev.Call] == 0 {
			rows[ev.Call] = len(rows) + 1
		}
		if at := (transition{rows[ev.Call], ev.Status}); times[at].IsZero() {
			times[at] = ev.Time
		}
	}
	var late []time.Duration
	for _, change := range seen {
		at := times[transition{change.Row, change.Status}]
		if at.IsZero() {
			t.Errorf("step %d is shown as %s, which nobody published", change.Row, change.Status)
			continue
		}
		late = append(late, time.UnixMilli(change.At).Sub(at))
	}
	if len(late) < steps {
		t.Fatalf("of %d steps only %d changes were shown", steps, len(late))
	}
	slices.Sort(late)
	t.Logf("%d changes: from the worker to the row p50 %v, p99 %v", len(late), late[len(late)/2], late[len(late)*99/100])
}

func startWorker(t *testing.T, redis *redistest.Server, address string) (*worker.Plugin, client.Client) {
	t.Helper()
	quiet := slog.New(slog.DiscardHandler)
	plugin, err := worker.NewPlugin(worker.Options{
		Redis:       redisstate.Options{URL: redis.URL()},
		Environment: func(string) (string, bool) { return "", false },
		LockKey:     func(activity.Info) (string, error) { return "till", nil },
		Registerer:  prometheus.NewRegistry(), Logger: quiet,
	})
	if err != nil {
		t.Fatal(err)
	}
	c, err := client.Dial(client.Options{
		HostPort: address, Plugins: []client.Plugin{plugin}, Logger: log.NewStructuredLogger(quiet), ConnectionOptions: devserver.Connection(),
	})
	if err != nil {
		t.Fatal(err)
	}
	w := sdkworker.New(c, t.Name(), sdkworker.Options{})
	register(w)
	if err := w.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		w.Stop()
		c.Close()
		_ = plugin.Close(context.Background())
	})
	return plugin, c
}
