//go:build nightly

package browser

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/compozy/temporal-redis/internal/testinfra/servicestack"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/notifier/web"
)

// Chromium opens six connections to a host, so a page that leaves its streams open hangs after six workflows.
func TestService_follows_ten_workflows_in_a_row(t *testing.T) {
	var s servicestack.Stack
	t.Cleanup(s.Stop)
	respond := make(chan struct{}, 1)
	defer close(respond)
	if err := s.Start(t.Context(), func(context.Context, string) { <-respond }); err != nil {
		t.Fatal(err)
	}
	page := openPage(t, s.URLOf("acme")) // the browser remembers the login
	page.do(chromedp.Navigate(s.URL))

	for i := range 10 {
		sentence := fmt.Sprintf("Sales <b>rose</b> by %d.", i)
		page.run(fmt.Sprintf(`document.querySelector('textarea').value = %q`, sentence+" More follows."))
		page.click("button")
		page.waitForText("#progress", "paragraph-1: RUNNING")
		respond <- struct{}{}
		page.waitForText("#summary", sentence)
		page.waitForText("#progress", "report: SUCCESS")
	}
	page.checkLayouts("service")

	page.run(`watch('beta/1', () => {}).catch(error => { window.rejection = error.message })`)
	page.waitUntil(`window.rejection === 'cannot watch beta/1'`)
	page.click("a")
	page.waitForText("#list", "Ended 10")
}

// The open tasks of a workflow that fails or is terminated get no final event.
func TestService_shows_the_unfinished_tasks_of_an_ended_workflow_as_canceled(t *testing.T) {
	const want = `report: FAILED
paragraph-1: SUCCESS
paragraph-2: FAILED
paragraph-3: CANCELED
paragraph-4: CANCELED
paragraph-5: CANCELED
paragraph-6: CANCELED`
	s := newScene(t)
	report := s.start("report", "summarizeDocument", "", 1)
	s.flush()
	hub, err := newPlugin(t, map[string]string{"REDIS_URL": s.redis.URL()}, nil).Subscriber(t.Context())
	must(t, err)
	live, err := web.NewHandler(hub, web.Options{Authorize: web.AllowAll})
	must(t, err)
	page := openServicePage(t, live, "report")
	page.click("button")
	page.waitForText("#progress", "report: RUNNING")

	report.done(0, 1, "paragraph-1").
		task(1, "paragraph-2", 1, notifier.StatusFailed, "busy").
		task(1, "paragraph-3", 1, notifier.StatusRunning, "").
		publish(1, notifier.Event{Kind: notifier.KindProgress, TaskID: "paragraph-3", Attempt: 1, Data: []byte("1")}).
		task(1, "paragraph-4", 1, notifier.StatusWaiting, "lock").
		task(1, "paragraph-5", 1, notifier.StatusPaused, "redis").
		task(1, "paragraph-6", 0, notifier.StatusPending, "").
		status(2, notifier.StatusFailed, "terminated")
	page.waitForText("#summary", "terminated")
	if got := get[string](page, `document.querySelector('#progress').textContent`); got != want {
		t.Errorf("the page shows\n%s\nwant\n%s", got, want)
	}
}

// During an outage of Redis, a status source reports the end of the workflow before the results of its tasks. The worker's
// own final event and the events of a new run can come in between.
func TestService_shows_the_results_that_follow_the_end_from_a_status_source(t *testing.T) {
	const events = `data: {"kind": "status", "task_id": "paragraph-1", "call": 1, "status": "RUNNING"}

data: {"kind": "status", "status": "FAILED", "reason": "terminated", "final": true, "origin": "temporal"}

data: {"kind": "status", "status": "FAILED", "reason": "terminated", "final": true}

data: {"kind": "status", "run_id": "next", "task_id": "paragraph-2", "call": 1, "status": "RUNNING"}

data: {"kind": "status", "task_id": "paragraph-1", "call": 1, "status": "SUCCESS", "final": true, "origin": "temporal"}

`
	page := openServicePage(t, streamOf(events), "report")
	page.click("button")
	page.waitForText("#summary", "terminated")
	const want = "paragraph-1: SUCCESS\nreport: FAILED"
	if got := get[string](page, `document.querySelector('#progress').textContent`); got != want {
		t.Errorf("the page shows\n%s\nwant\n%s", got, want)
	}
}

// An outage of Redis can delay the results of a run until the workflow has continued as new, or even until it has ended.
func TestService_shows_the_tasks_of_an_earlier_run_with_their_result_or_as_unknown(t *testing.T) {
	const events = `data: {"kind": "status", "run_id": "1", "task_id": "paragraph-1", "call": 1, "status": "RUNNING"}

data: {"kind": "status", "run_id": "1", "task_id": "paragraph-2", "call": 2, "status": "RUNNING"}

data: {"kind": "status", "run_id": "2", "task_id": "paragraph-3", "call": 1, "status": "RUNNING"}

data: {"kind": "status", "run_id": "1", "task_id": "paragraph-1", "call": 1, "status": "SUCCESS", "final": true, "earlier_run": true}

data: {"kind": "status", "run_id": "2", "status": "FAILED", "reason": "terminated", "final": true}

`
	page := openServicePage(t, streamOf(events), "report")
	page.click("button")
	page.waitForText("#summary", "terminated")
	const want = "paragraph-1: SUCCESS\nparagraph-2: UNKNOWN\nparagraph-3: CANCELED\nreport: FAILED"
	if got := get[string](page, `document.querySelector('#progress').textContent`); got != want {
		t.Errorf("the page shows\n%s\nwant\n%s", got, want)
	}
	page.checkLayouts("service-unknown")
}

// streamOf returns a handler that sends these server-sent events.
func streamOf(events string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		fmt.Fprint(w, events)
	}
}

// openServicePage opens the page of examples/service. Its button starts nothing, and follows a workflow that live serves.
func openServicePage(t *testing.T, live http.Handler, workflowID string) *tab {
	t.Helper()
	mux := http.NewServeMux()
	mux.Handle("GET /", http.FileServer(http.Dir("../examples/service")))
	mux.Handle("GET /live/", http.StripPrefix("/live", live))
	mux.HandleFunc("POST /summaries", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintf(w, "%q", workflowID) })
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return openPage(t, server.URL)
}
