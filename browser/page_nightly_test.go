//go:build nightly

package browser

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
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
	"github.com/compozy/temporal-redis/internal/keys"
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
	id := orderID
	if os.Getenv("PICTURE") != "" {
		id = "order-17"
	}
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
	checkLayouts(t, page)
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

// checkLayouts checks that the page fits into narrow and wide windows. With the variable PICTURE it
// also saves the image for the README.
func checkLayouts(t *testing.T, page *tab) {
	t.Helper()
	for _, scheme := range []string{"light", "dark"} {
		for _, width := range []int64{375, 1440} {
			page.setViewport(width, 900, scheme)
			if wide := get[int64](page, `document.documentElement.scrollWidth`); wide > width {
				t.Errorf("at %d pixels the page is %d wide", width, wide)
			}
			page.saveScreenshot(filepath.Join(t.ArtifactDir(), fmt.Sprintf("%s-%d.png", scheme, width))) // kept by go test -artifacts
		}
	}
	if file := os.Getenv("PICTURE"); file != "" {
		page.setViewport(1200, 600, "light")
		page.saveScreenshot(file)
	}
}

// recordChanges is a script that records when the status in the newest row changes.
const recordChanges = `
window.seen = [];
new MutationObserver(() => {
	const rows = [...document.querySelectorAll('#tasks tbody tr')].filter(r => r.cells[0].textContent === 'step');
	const status = rows.at(-1)?.querySelector('.status').classList[1];
	const last = window.seen.at(-1);
	if (status && (!last || last.row !== rows.length || last.status !== status)) window.seen.push({ row: rows.length, status, at: Date.now() });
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

// One finds a workflow among 500, by typing or by its status, and its details are in view.
func TestPage_finds_one_of_500_workflows(t *testing.T) {
	redis := redistest.Start(t)
	publisher, err := notifier.NewPublisher(redis.Client(t), notifier.PublisherOptions{
		Namespace: keys.NamespaceFor("default"), Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry(),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = publisher.Close(context.Background()) })
	long := strings.Repeat("tenant/", 27) + "order-17 %"
	for i := range 500 {
		ev := notifier.Event{WorkflowID: fmt.Sprintf("order-%d", i), RunID: "r", WorkflowType: "Order", Status: notifier.StatusRunning, Started: time.Now()}
		switch i {
		case 17:
			ev.WorkflowID = long
		case 400:
			ev.Status, ev.Final = notifier.StatusFailed, true
		}
		if err := publisher.Publish(ev); err != nil {
			t.Fatal(err)
		}
	}
	page := openPage(t, startServe(t, "--redis", redis.URL()).url)
	page.waitUntil(`document.querySelectorAll('#list a').length === 500`)
	look := func(search, status string) {
		t.Helper()
		page.do(chromedp.Evaluate[chromedp.Void](fmt.Sprintf(`document.getElementById('search').value = %q;
			document.getElementById('search').dispatchEvent(new Event('input', { bubbles: true }));
			document.querySelector('[name=status][value=%q]').click()`, search, status)))
	}
	for _, width := range []int64{375, 1440} {
		page.setViewport(width, 800, "dark")
		look("", "FAILED")
		page.waitUntil(`document.querySelectorAll('#list a').length === 1 && location.search.includes('status=FAILED')`)
		look("17 %", "")
		page.waitUntil(`document.querySelectorAll('#list a').length === 1`)
		page.do(chromedp.Evaluate[chromedp.Void](`document.querySelector('#list a').click()`))
		page.waitUntil(`document.getElementById('name').textContent === %q && document.getElementById('name').getBoundingClientRect().top > 0 &&
			document.querySelector('#facts .RUNNING')?.getBoundingClientRect().bottom < innerHeight`, long)
		if wide := get[int64](page, `document.documentElement.scrollWidth`); wide > width {
			t.Errorf("at %d pixels the page is %d wide", width, wide)
		}
		page.do(chromedp.Evaluate[chromedp.Void](`document.getElementById('back').click()`))
	}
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
