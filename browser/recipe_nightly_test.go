//go:build nightly

package browser

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"sync/atomic"
	"testing"

	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/notifier/web"
)

// openWithRecipe opens the page of live, and loads watch.js into it.
func openWithRecipe(t *testing.T, live http.Handler, query string) (*tab, *httptest.Server) {
	t.Helper()
	server := httptest.NewServer(http.StripPrefix("/any/prefix", live))
	t.Cleanup(server.Close)
	page := openPage(t, server.URL+"/any/prefix/"+query)
	page.run(`document.head.append(Object.assign(document.createElement('script'), { src: 'watch.js' }))`)
	page.waitUntil(`'watch' in window`)
	return page, server
}

func TestRecipe_skips_a_PENDING_that_arrives_late(t *testing.T) {
	const pending, running = notifier.StatusPending, notifier.StatusRunning
	s := newScene(t)
	order := s.start("order", "Order", "", 1)
	page, _ := openWithRecipe(t, liveOf(s), "")
	page.run(`window.got = []; void watch('order', event => got.push((event.task_id ?? 'run') + ' ' + event.status))`)
	page.waitUntil(`got.length > 0`)

	order.status(0, pending, "").task(0, "charge", 1, running, "").task(0, "charge", 0, pending, "").task(1, "ship", 0, pending, "")
	page.waitUntil(`got.join() === 'run RUNNING,charge RUNNING,ship PENDING'`)
}

// liveOf returns a handler for the workflows of a scene.
func liveOf(s *scene) http.Handler {
	s.t.Helper()
	s.flush()
	hub, err := newPlugin(s.t, map[string]string{"REDIS_URL": s.redis.URL()}, nil).Subscriber(s.t.Context())
	must(s.t, err)
	live, err := web.NewHandler(hub, web.Options{Authorize: web.AllowAll})
	must(s.t, err)
	return live
}

func TestRecipe_rejects_once_the_login_has_expired(t *testing.T) {
	s := newScene(t)
	s.start("order", "Order", "", 1)
	live := liveOf(s)
	var denial atomic.Pointer[http.Handler]
	page, server := openWithRecipe(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		(*cmp.Or(denial.Load(), &live)).ServeHTTP(w, r)
	}), "")
	form := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<!doctype html><form>Log in</form>") })
	for _, deny := range []http.Handler{http.RedirectHandler("/login", http.StatusFound), form} {
		denial.Store(nil)
		page.run(`window.last = ''; watch('order', event => { window.last = event.status }).catch(() => { window.last = 'rejected' })`)
		page.waitUntil(`window.last === 'RUNNING'`)
		denial.Store(&deny)
		server.CloseClientConnections()
		page.waitUntil(`window.last === 'rejected'`)
	}
}

// Users have copied the function of version 1.0.2 from its manual.
func TestRecipe_and_its_old_copies_end_a_task_after_its_progress(t *testing.T) {
	s := newScene(t)
	book := s.start("book", "Book", "", 1).
		task(0, "translate", 1, notifier.StatusRunning, "").
		publish(1, notifier.Event{Kind: notifier.KindProgress, Status: notifier.StatusRunning, TaskID: "translate", Attempt: 1, Data: []byte("1")})
	server := httptest.NewServer(http.StripPrefix("/live", liveOf(s)))
	t.Cleanup(server.Close)
	old, err := os.ReadFile("testdata/watch-1.0.2.js")
	must(t, err)
	page := openPage(t, server.URL+"/live/")
	page.run(`document.head.append(Object.assign(document.createElement('script'), { src: 'watch.js' }))`)
	page.waitUntil(`'watch' in window`)
	page.run(`window.got = [[], []];
		[watch, (() => {` + string(old) + `; return watch })()].forEach((follow, i) => {
			follow('book', event => got[i].push(event.task_id ? event.status : '-')).then(end => got[i].push(end.status));
		})`)
	page.waitUntil(`got.every(statuses => statuses.length === 3)`)
	book.status(2, notifier.StatusFailed, "terminated")
	page.waitUntil(`got.every(statuses => statuses.join() === '-,RUNNING,RUNNING,CANCELED,-,FAILED')`)
}
