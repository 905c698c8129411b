//go:build nightly

package browser

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/notifier/web"
)

func TestPage_says_why_it_cannot_reconnect(t *testing.T) {
	s := newScene(t)
	s.start("order", "Order", "", 1)
	s.flush()
	hub, err := newPlugin(t, map[string]string{"REDIS_URL": s.redis.URL()}, nil).Subscriber(t.Context())
	must(t, err)
	var status atomic.Int32 // of rejections
	live, err := web.NewHandler(hub, web.Options{Authorize: func(*http.Request, string) error {
		if status.Load() != 0 {
			return errors.New("the token has expired")
		}
		return nil
	}})
	must(t, err)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/login" {
			return
		}
		if status.Load() == http.StatusFound {
			http.Redirect(w, r, "/login", http.StatusFound)
			return
		}
		live.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	page := openPage(t, server.URL)
	page.waitForText("#list", "order")

	status.Store(http.StatusForbidden)
	server.CloseClientConnections() // the stream would end within a minute
	page.waitForText("#banner", "not allowed")
	status.Store(http.StatusFound)
	page.waitForText("#banner", "no longer logged in")
	status.Store(0)
	page.waitUntil("document.querySelector('#banner').innerText === ''")
}

func TestPage_and_recipe_recover_from_an_outage_behind_Authorize(t *testing.T) {
	s := newScene(t)
	order := s.start("order", "Order", "", 1)
	s.flush()
	hub, err := newPlugin(t, map[string]string{"REDIS_URL": s.redis.URL()}, nil).Subscriber(t.Context())
	must(t, err)
	var isDown atomic.Bool
	var failedChecks atomic.Int32 // the recipe repeats its request after each error response
	live, err := web.NewHandler(hub, web.Options{Authorize: func(r *http.Request, _ string) error {
		if r.URL.Path == "/events" && isDown.Load() {
			failedChecks.Add(1)
		}
		if isDown.Load() {
			return &net.OpError{Op: "dial", Err: errors.New("the database is down")}
		}
		return nil
	}})
	must(t, err)
	page, server := openWithRecipe(t, live, "?workflow=order")
	page.run(`watch('order', event => { window.last = event.status }).catch(() => { window.last = 'rejected' })`)
	page.waitUntil(`window.last === 'RUNNING'`)
	page.waitForText("#name", "order")

	isDown.Store(true)
	server.CloseClientConnections() // the streams would end within a minute
	page.waitForText("#banner", "cannot be checked")
	testinfra.Eventually(t, "the recipe tries again", func() bool { return failedChecks.Load() > 2 })
	order.done(0, 1, "charge").status(1, notifier.StatusSuccess, "")
	isDown.Store(false)
	page.waitUntil(`window.last === 'SUCCESS' && document.querySelector('#banner').innerText === ''`)
	page.waitForText("#detail", "charge")
}

// withoutValues hides that a request is from net/http, as the adaptor of Fiber does.
type withoutValues struct{ context.Context }

func (withoutValues) Value(any) any { return nil }

func TestPage_reconnects_without_a_notice_outside_of_net_http(t *testing.T) {
	s := newScene(t)
	s.start("first", "Order", "", 1)
	s.flush()
	hub, err := newPlugin(t, map[string]string{"REDIS_URL": s.redis.URL()}, nil).Subscriber(t.Context())
	must(t, err)
	live, err := web.NewHandler(hub, web.Options{Authorize: func(*http.Request, string) error { return nil }})
	must(t, err)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		live.ServeHTTP(w, r.WithContext(withoutValues{r.Context()}))
	}))
	t.Cleanup(server.Close)
	page := openPage(t, server.URL)
	page.waitForText("#list", "first")

	page.run(`window.notices = ''; new MutationObserver(() => { notices += banner.innerText; }).observe(banner, { childList: true, subtree: true })`)
	s.start("second", "Order", "", 1)
	s.flush()
	page.waitForText("#list", "second")
	if notices := get[string](page, "notices"); notices != "" {
		t.Errorf("got the notice %q; want none", notices)
	}
}
