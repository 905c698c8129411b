//go:build nightly

package browser

import (
	"context"
	"slices"
	"testing"
	"time"

	"go.temporal.io/sdk/client"

	"github.com/chromedp/chromedp"

	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/worker"
)

// orderID contains markup that would run a script if the page did not escape it.
const orderID = `order 17 <img src="x" onerror="document.title='run'"> & co`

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
	page.setViewport(desktop, 900, "light")
	page.waitUntil(`document.querySelectorAll('#list a').length === 1`)
	page.do(chromedp.Evaluate[chromedp.Void](`document.querySelector('#list a').focus()`), chromedp.KeyEvent("\r"))
	page.waitForStatus("charge card", "WAITING")
	page.waitForStatus("abandoned", "RUNNING")
	page.waitForStatus("late", "TIMED_OUT")
	page.waitForStatus("check stock", "SUCCESS")
	name := get[string](page, `document.getElementById('name').textContent`)
	images := get[int](page, `document.images.length`)
	if name != id || images != 0 {
		t.Errorf("got the workflow id %q and %d images; want the id as text", name, images)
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
	page.waitUntil(`document.getElementById('banner').textContent.startsWith('Redis unavailable')`)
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
	page.setViewport(desktop, 900, "light")
	page.waitForText("#reason", "No worker polls the task queue orders")
	page.waitForText("#list", "Needs attention 2")
	page.waitForText("#list", "No worker polls the task queue shipping")
	page.checkLayouts("no-worker")
	page.click("#list a[title=order-1]")
	page.waitForText("#tasks", "shipment-1")
	if text := get[string](page, `document.getElementById('reason').innerText`); text != "" {
		t.Errorf("got %q for a workflow that has a worker; want no note", text)
	}
}

// recordChanges is a script that records when the status in the newest row changes.
const recordChanges = `
window.seen = [];
new MutationObserver(() => {
	document.querySelector('.group[aria-expanded=false]')?.click(); // so many steps are a batch
	const rows = [...document.querySelectorAll('#tasks tbody tr')].filter(r => r.cells[0].textContent === 'step');
	const index = row => Number(row.dataset.key.split(' ')[1]);
	const newest = rows.toSorted((a, b) => index(a) - index(b)).at(-1);
	const row = newest && index(newest) - 4; // five tasks precede step 1
	const status = newest?.querySelector('.status').classList[1];
	const last = window.seen.at(-1);
	const changed = !last || row > last.row || row === last.row && status !== last.status;
	if (status && changed) window.seen.push({ row, status, at: Date.now() });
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
		change := transition{rows[ev.Call], ev.Status}
		if times[change].IsZero() {
			times[change] = ev.Time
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
