//go:build nightly

package browser

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/compozy/temporal-redis/notifier/web"
)

func TestPage_says_why_it_cannot_reconnect(t *testing.T) {
	s := newScene(t)
	s.start("order", "Order", "", 1)
	s.flush()
	hub, err := newPlugin(t, map[string]string{"REDIS_URL": s.redis.URL()}, nil).Subscriber(t.Context())
	noError(t, err)
	var status atomic.Int32 // of rejections
	live, err := web.NewHandler(hub, web.Options{Authorize: func(*http.Request, string) error {
		if status.Load() != 0 {
			return errors.New("the token has expired")
		}
		return nil
	}})
	noError(t, err)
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
