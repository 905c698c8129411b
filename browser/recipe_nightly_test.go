//go:build nightly

package browser

import (
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/notifier/web"
)

// openWithRecipe opens the page of live, and defines the manual's function watch in it.
func openWithRecipe(t *testing.T, live http.Handler, query string) (*tab, *httptest.Server) {
	t.Helper()
	server := httptest.NewServer(http.StripPrefix("/live", live))
	t.Cleanup(server.Close)
	recipe, err := os.ReadFile("../examples/service/watch.js")
	must(t, err)
	page := openPage(t, server.URL+"/live/"+query)
	page.run(string(recipe) + "window.watch = watch")
	return page, server
}

func TestRecipe_skips_a_PENDING_that_arrives_late(t *testing.T) {
	const pending, running = notifier.StatusPending, notifier.StatusRunning
	s := newScene(t)
	order := s.start("order", "Order", "", 1)
	s.flush()
	hub, err := newPlugin(t, map[string]string{"REDIS_URL": s.redis.URL()}, nil).Subscriber(t.Context())
	must(t, err)
	live, err := web.NewHandler(hub, web.Options{Authorize: web.AllowAll})
	must(t, err)
	page, _ := openWithRecipe(t, live, "")
	page.run(`window.got = []; void watch('order', event => got.push((event.task_id ?? 'run') + ' ' + event.status))`)
	page.waitUntil(`got.length > 0`)

	order.status(0, pending, "").task(0, "charge", 1, running, "").task(0, "charge", 0, pending, "").task(1, "ship", 0, pending, "")
	page.waitUntil(`got.join() === 'run RUNNING,charge RUNNING,ship PENDING'`)
}
