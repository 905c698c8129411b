package accounts

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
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
