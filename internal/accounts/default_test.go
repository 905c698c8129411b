package accounts

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

// This test is not parallel, because it replaces http.DefaultTransport.
func TestTransport_can_be_the_default_transport(t *testing.T) {
	api := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer api.Close()
	defer func() { http.DefaultTransport = initialDefault }()
	for name, c := range map[string]struct{ asDefault, ofClient http.RoundTripper }{
		"itself":            {asDefault: Transport{}},
		"wrapped":           {asDefault: roundTripper(Transport{}.RoundTrip)},
		"and in the client": {asDefault: Transport{}, ofClient: Transport{}},
	} {
		http.DefaultTransport = c.asDefault
		Transport{}.CloseIdleConnections() // This call must not recurse endlessly either.
		p := newProcess(t, newMemoryStore())
		for _, r := range []*http.Request{
			httptest.NewRequestWithContext(t.Context(), http.MethodGet, api.URL, nil),
			httptest.NewRequestWithContext(p.activity(t.Context(), normal), http.MethodGet, api.URL, nil),
		} {
			r.RequestURI = ""
			response, err := (&http.Client{Transport: c.ofClient}).Do(r)
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			_ = response.Body.Close()
		}
		if n := len(p.registry.accounts); n != 1 {
			t.Errorf("%s: got %d accounts; want 1", name, n)
		}
		for _, a := range p.registry.accounts {
			if taken := a.replica.current().Taken[requests]; taken != 1 {
				t.Errorf("%s: one request was charged %v times", name, taken)
			}
		}
	}
}

// This test is not parallel, because the warning may go to the logger of any registry in the process.
func TestRequest_without_an_activitys_context_is_logged_once_for_each_host(t *testing.T) {
	p := newProcess(t, newMemoryStore())
	transport := Transport{Base: roundTripper(func(*http.Request) (*http.Response, error) { return status(200).response(), nil })}
	send := func(r *http.Request, host string) {
		r.URL.Host, r.URL.RawQuery = host, "key=SECRET"
		response, _ := transport.RoundTrip(r)
		_ = response.Body.Close()
	}
	t.Cleanup(func() { unlimited.warned = nil })

	send(request(t.Context(), "no plugin runs yet", 1), "first.test")
	unlimited.register(p.registry)
	for _, host := range []string{"first.test", "second.test", "first.test"} {
		send(request(t.Context(), "call", 1), host)
	}
	send(request(Unlimited(t.Context()), "of a test environment", 1), "third.test")
	log := p.log.String()
	if strings.Count(log, "\n") != 2 || !strings.Contains(log, "first.test") || !strings.Contains(log, "second.test") || strings.Contains(log, "SECRET") {
		t.Errorf("got %q; want two warnings with the hosts", log)
	}
}

// The recipes for GitHub and for gateways have a Base that ends in http.DefaultTransport, which may be a Transport too.
// The client's own MaxWait and Account must still apply. This test is not parallel, because it replaces that variable.
func TestBase_that_ends_in_the_default_Transport_is_limited_once(t *testing.T) {
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Retry-After", "60")
		w.WriteHeader(http.StatusTooManyRequests)
	}))
	defer api.Close()
	http.DefaultTransport = Transport{}
	defer func() { http.DefaultTransport = initialDefault }()

	p := newProcess(t, newMemoryStore())
	ctx, cancel := context.WithTimeout(p.activity(t.Context(), normal), 5*time.Second)
	defer cancel()
	r, _ := http.NewRequestWithContext(ctx, http.MethodGet, api.URL, nil)
	response, err := Transport{
		Base:    roundTripper(http.DefaultTransport.RoundTrip),
		MaxWait: time.Second,
		Account: func(*http.Request) string { return "owner" },
	}.RoundTrip(r)
	if err != nil {
		t.Fatal(err)
	}
	_ = response.Body.Close()
	if ctx.Err() != nil {
		t.Error("the request waited until its deadline; want the 429 immediately, because its Retry-After exceeds MaxWait")
	}
	if got := len(p.registry.accounts); got != 1 {
		t.Errorf("got %d accounts; want 1", got)
	}
}

// Base falls back to a second provider, through a Transport of its own. That one has to limit the request, even if a
// tracing library has replaced http.DefaultTransport. This test is not parallel, because it replaces that variable.
func TestBase_that_turns_to_another_host_is_limited_there_too(t *testing.T) {
	http.DefaultTransport = roundTripper(func(*http.Request) (*http.Response, error) { return nil, errors.New("unused") })
	defer func() { http.DefaultTransport = initialDefault }()

	inner := Transport{Base: roundTripper(func(*http.Request) (*http.Response, error) { return status(200).response(), nil })}
	outer := Transport{Base: roundTripper(func(r *http.Request) (*http.Response, error) {
		r = r.Clone(r.Context())
		r.URL.Host, r.Host = "second.example.com", "second.example.com"
		return inner.RoundTrip(r)
	})}
	p := newProcess(t, newMemoryStore())
	response, err := outer.RoundTrip(request(p.activity(t.Context(), normal), "a", 1))
	if err != nil {
		t.Fatal(err)
	}
	_ = response.Body.Close()
	if got := len(p.registry.accounts); got != 2 {
		t.Errorf("got %d accounts; want one for each host", got)
	}
}

// A program can nest two transports, to keep to the limits of a user and of an organization.
func TestBase_that_is_a_Transport_limits_the_request_too(t *testing.T) {
	t.Parallel()
	inner := Transport{Base: roundTripper(func(*http.Request) (*http.Response, error) { return status(200).response(), nil })}
	outer := Transport{Base: inner, Account: func(*http.Request) string { return "organization" }}
	p := newProcess(t, newMemoryStore())
	response, err := outer.RoundTrip(request(p.activity(t.Context(), normal), "a", 1))
	if err != nil {
		t.Fatal(err)
	}
	_ = response.Body.Close()
	if got := len(p.registry.accounts); got != 2 {
		t.Errorf("got %d accounts; want one for each transport", got)
	}
}
