//go:build nightly

package browser

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/compozy/temporal-redis/internal/testinfra/servicestack"
	"github.com/compozy/temporal-redis/notifier"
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

// No worker publishes an end for the open tasks of a workflow that fails or is terminated.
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
	page := openServicePage(t, liveOf(s), "report")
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

// An outage of Redis can delay the results of a run until the workflow has continued as new, or even until it has ended.
func TestService_shows_the_tasks_of_an_earlier_run_with_their_result_or_as_unknown(t *testing.T) {
	s := newScene(t)
	first := s.start("report", "summarizeDocument", "", 1).
		task(0, "paragraph-1", 1, notifier.StatusRunning, "").
		task(0, "paragraph-2", 1, notifier.StatusRunning, "")
	page := openServicePage(t, liveOf(s), "report")
	page.click("button")
	page.waitForText("#progress", "paragraph-2: RUNNING")

	second := &story{scene: s, own: first.own, calls: make(map[string]int64)}
	second.own.RunID = "run-2"
	second.status(1, notifier.StatusRunning, "").task(1, "paragraph-3", 1, notifier.StatusRunning, "")
	first.task(1, "paragraph-1", 0, notifier.StatusSuccess, "")
	second.status(2, notifier.StatusFailed, "terminated")
	page.waitForText("#summary", "terminated")
	page.waitForText("#progress", "report: FAILED\nparagraph-1: SUCCESS\nparagraph-2: UNKNOWN\nparagraph-3: CANCELED")
	page.checkLayouts("service-unknown")
}

func TestService_keeps_its_job_in_the_address(t *testing.T) {
	var s servicestack.Stack
	t.Cleanup(s.Stop)
	respond := make(chan struct{})
	release := sync.OnceFunc(func() { close(respond) })
	defer release()
	must(t, s.Start(t.Context(), func(context.Context, string) { <-respond }))
	page := openPage(t, s.URLOf("acme")) // with the login in its address
	page.click("button")
	page.waitForText("#progress", "paragraph-1: RUNNING")

	page.do(chromedp.Reload())
	page.waitForText("#progress", "paragraph-1: RUNNING")
	page.click("a")
	page.waitForText("#list", "summarizeDocument")
	page.run(`history.back()`)
	page.waitForText("#progress", "paragraph-1: RUNNING")
	release()
	page.waitForText("#summary", "Sales rose.")

	page.run(`document.querySelector('textarea').value = '\n'`)
	page.click("button")
	page.waitForText("#summary", "1 to 100")
	if got := get[string](page, `document.querySelector('#progress').textContent + location.hash`); got != "" {
		t.Errorf("the page still has %q; want only the error", got)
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
