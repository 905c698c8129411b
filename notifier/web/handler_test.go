package web

import (
	"errors"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/compozy/temporal-redis/notifier"
)

func TestHandler_explains_errors(t *testing.T) {
	t.Parallel()
	f := start(t, Options{Authorize: func(_ *http.Request, id string) error {
		if id == "secret" {
			return errors.New("C4n4ry")
		}
		return nil
	}})
	f.publish("secret", running)
	for path, want := range map[string]struct {
		status int
		text   string
	}{
		"/workflows/nothing":              {http.StatusNotFound, "no such workflow"},
		"/workflows/secret":               {http.StatusForbidden, "not allowed"},
		"/workflow?id=secret":             {http.StatusForbidden, "not allowed"},
		"/events":                         {http.StatusBadRequest, "events?id="},
		"/workflows/secret/events":        {http.StatusForbidden, "not allowed"},
		"/workflows/w/events?from=middle": {http.StatusBadRequest, "from=start"},
		"/rows?limit=all":                 {http.StatusBadRequest, "use a number"},
		"/workflows/%FF":                  {http.StatusBadRequest, "not valid UTF-8"},
	} {
		var answer struct{ Error string }
		status := f.get(path, &answer)
		if status != want.status || !strings.Contains(answer.Error, want.text) || strings.Contains(answer.Error, "C4n4ry") {
			t.Errorf("%s: got %d %q; want %d %q", path, status, answer.Error, want.status, want.text)
		}
	}
	var list struct{ Workflows []summary }
	f.get("/workflows", &list)
	if len(list.Workflows) != 0 {
		t.Errorf("got list %+v; want no workflow", list.Workflows)
	}
	f.redis.Close()
	var answer struct{ Error string }
	if status := f.get("/workflows/w", &answer); status != http.StatusServiceUnavailable || answer.Error != "Redis is unavailable" {
		t.Errorf("without Redis: got %d %q; want 503", status, answer.Error)
	}
}

func TestPage_loads_nothing_from_other_servers(t *testing.T) {
	t.Parallel()
	f := start(t, Options{Namespace: `a"<b>`, TemporalUI: "http://localhost:8233"})
	for path, kind := range map[string]string{
		"/": "text/html", "/page.js": "text/javascript", "/list.js": "text/javascript", "/detail.js": "text/javascript",
		"/words.js": "text/javascript", "/error.js": "text/javascript", "/dom.js": "text/javascript", "/page.css": "text/css",
	} {
		response, err := http.Get(f.url + path)
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(response.Body)
		response.Body.Close()
		if err != nil || response.StatusCode != http.StatusOK || !strings.HasPrefix(response.Header.Get("Content-Type"), kind) {
			t.Errorf("%s: got %s, %s, %v; want 200", path, response.Status, response.Header.Get("Content-Type"), err)
		}
		if regexp.MustCompile(`//cdn|https://|innerHTML|a"<b>`).Match(text) {
			t.Errorf("%s refers to another server, uses innerHTML or shows text as markup", path)
		}
		if policy := response.Header.Get("Content-Security-Policy"); !strings.HasPrefix(policy, "default-src 'none'; script-src 'self';") {
			t.Errorf("%s: got policy %q; want one that allows only the page's own scripts", path, policy)
		}
	}
}

func TestNewHandler_refuses_a_wrong_address_of_Temporals_UI(t *testing.T) {
	t.Parallel()
	for _, options := range []Options{
		{Namespace: "default", TemporalUI: "localhost:8233"},
		{Namespace: "default", TemporalUI: "javascript://x/"},
		{TemporalUI: "http://localhost:8233"},
	} {
		options.Authorize = AllowAll
		_, err := NewHandler(new(notifier.Hub), options)
		if !errors.Is(err, ErrInvalidOptions) || !strings.Contains(err.Error(), "http://localhost:8233") {
			t.Errorf("%+v: got %v; want ErrInvalidOptions with an example", options, err)
		}
	}
}

func TestNewHandler_refuses_options_that_do_not_say_who_may_read(t *testing.T) {
	t.Parallel()
	_, err := NewHandler(new(notifier.Hub), Options{})
	if !errors.Is(err, ErrInvalidOptions) || !strings.Contains(err.Error(), "web.AllowAll") {
		t.Errorf("got %v; want ErrInvalidOptions with the remedy", err)
	}
}
