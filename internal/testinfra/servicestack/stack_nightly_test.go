//go:build integration && nightly

package servicestack

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra"
)

// service is the running example. Its LLM API responds to the input "slow" only after release.
type service struct {
	*testing.T
	Stack
	slowCalls atomic.Int32
	release   func()
}

func startService(t *testing.T) *service {
	released, release := context.WithCancel(t.Context())
	s := &service{T: t, release: release}
	t.Cleanup(s.Stop)
	s.must(s.Start(t.Context(), func(_ context.Context, input string) {
		if input == "slow" {
			s.slowCalls.Add(1)
			<-released.Done()
		}
	}))
	return s
}

func TestService_serves_a_tenant_during_the_flood_of_another(t *testing.T) {
	t.Parallel()
	s := startService(t)
	summarize := func() time.Duration {
		began := time.Now()
		s.awaitSummary("beta", s.submit("beta", "report-0", "Short. Long."), `["Short."]`)
		return time.Since(began)
	}
	t.Log("without a flood:", summarize(), summarize(), summarize())

	for i := range 4 { // ten times the queue limit
		s.submit("acme", fmt.Sprint("report-", i), slices.Repeat([]string{"slow"}, 25)...)
	}
	testinfra.Eventually(t, "the flood has its permits", func() bool { return s.slowCalls.Load() >= 3 })
	t.Log("while no call of the flood ends:", summarize(), summarize(), summarize())
	if n := s.slowCalls.Load(); n != 3 {
		t.Errorf("the flood has %d concurrent calls; want the tenant's limit of 3", n)
	}
	s.want(s.Worker.MetricsURL, http.StatusOK, "redis_provider_requests_total")
	s.want(s.API.MetricsURL, http.StatusOK, "go_goroutines")
}

func TestService_shows_a_tenant_only_its_own_workflows(t *testing.T) {
	t.Parallel()
	s := startService(t)
	ids := make(map[string]string)
	for tenant := range s.Keys {
		ids[tenant] = s.submit(tenant, "report", "Secret.")
		s.awaitSummary(tenant, ids[tenant], `["Secret."]`)
	}
	for tenant, other := range map[string]string{"acme": "beta", "beta": "acme"} {
		url := s.URLOf(tenant)
		s.want(url+"/live/", http.StatusOK, "<html")
		s.want(url+"/live/events?id="+ids[other], http.StatusForbidden, "not allowed")
		s.want(url+"/live/workflow?id="+ids[other], http.StatusForbidden, "not allowed")
		s.want(url+"/summaries?id="+ids[other], http.StatusNotFound, "no summary")
		s.want(url+"/summaries", http.StatusNotFound, "no summary")
		testinfra.Eventually(t, "the tenant's workflow is listed", func() bool {
			_, list := s.request(http.MethodGet, url+"/live/workflows", "")
			if strings.Contains(list, other) {
				t.Fatalf("%s got the list %s", tenant, list)
			}
			return strings.Contains(list, ids[tenant])
		})
	}
	for _, url := range []string{s.URL, s.URLOf("unknown"), strings.Replace(s.URLOf("beta"), "beta", "acme", 1)} {
		s.want(url+"/live/events?id="+ids["acme"], http.StatusUnauthorized, "log in")
	}
}

func TestService_stops_despite_an_open_stream_and_finishes_its_calls(t *testing.T) {
	t.Parallel()
	s := startService(t)
	id := s.submit("acme", "report", "slow")
	testinfra.Eventually(t, "the call runs", func() bool { return s.slowCalls.Load() == 1 })
	stream := s.send(http.MethodGet, s.URLOf("acme")+"/live/events?id="+id, "")
	defer stream.Body.Close()

	s.must(s.Worker.Signal(syscall.SIGTERM))
	s.release()
	s.Worker.Stop(stopGrace)
	s.must(s.Worker.Err())
	s.want(s.URLOf("acme")+"/live/workflow?id="+id, http.StatusOK, "paragraph-1")

	began := time.Now()
	s.API.Stop(stopGrace)
	t.Log("the API has stopped after", time.Since(began))
	s.must(s.API.Err()) // it exits with an error if Shutdown has waited for the stream
	events, err := io.ReadAll(stream.Body)
	s.must(err)
	if !regexp.MustCompile(`"paragraph-1".*"status":"SUCCESS"`).Match(events) {
		t.Errorf("got the events %s; want the call to succeed", events)
	}
}

func (s *service) submit(tenant, name string, paragraphs ...string) (id string) {
	s.Helper()
	document, err := json.Marshal(map[string]any{"name": name, "paragraphs": paragraphs})
	s.must(err)
	status, body := s.request(http.MethodPost, s.URLOf(tenant)+"/summaries", string(document))
	if json.Unmarshal([]byte(body), &id) != nil {
		s.Fatalf("got %d %s; want an id", status, body)
	}
	return id
}

func (s *service) awaitSummary(tenant, id, want string) {
	s.Helper()
	testinfra.Eventually(s, "the summary is "+want, func() bool {
		_, body := s.request(http.MethodGet, s.URLOf(tenant)+"/summaries?id="+id, "")
		return strings.TrimSpace(body) == want
	})
}

func (s *service) want(url string, wantStatus int, text string) {
	s.Helper()
	if status, body := s.request(http.MethodGet, url, ""); status != wantStatus || !strings.Contains(body, text) {
		s.Errorf("%s: got %d %.200s; want %d with %q", url, status, body, wantStatus, text)
	}
}

func (s *service) request(method, url, body string) (status int, text string) {
	s.Helper()
	response := s.send(method, url, body)
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	s.must(err)
	return response.StatusCode, string(content)
}

func (s *service) send(method, url, body string) *http.Response {
	s.Helper()
	request, err := http.NewRequestWithContext(s.Context(), method, url, strings.NewReader(body))
	s.must(err)
	response, err := (&http.Client{Timeout: 3 * stopGrace}).Do(request)
	s.must(err)
	return response
}

func (s *service) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}
