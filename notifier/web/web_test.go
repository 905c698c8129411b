package web

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"
	"github.com/tmaxmax/go-sse"
	"go.uber.org/goleak"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
	"github.com/compozy/temporal-redis/notifier"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fixture is a handler behind an HTTP server, with a publisher.
type fixture struct {
	t         *testing.T
	redis     *miniredis.Miniredis
	publisher *notifier.BackgroundPublisher
	handler   http.Handler
	url       string
	client    *http.Client
}

func start(t *testing.T, options Options) *fixture {
	t.Helper()
	server := mini.Start(t)
	client := redis.NewClient(&redis.Options{Addr: server.Addr(), ContextTimeoutEnabled: true, MaxRetries: -1})
	t.Cleanup(func() { _ = client.Close() })
	logger := slog.New(slog.DiscardHandler)
	publisher, err := notifier.NewPublisher(client, notifier.PublisherOptions{Logger: logger, Registerer: prometheus.NewRegistry(), LogLength: 16})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = publisher.Close(context.Background()) })
	hub, err := notifier.NewSubscriber(client, notifier.SubscriberOptions{
		Logger: logger, Registerer: prometheus.NewRegistry(), ConnectTimeout: 200 * time.Millisecond, CheckEvery: 50 * time.Millisecond,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = hub.Close() })
	handler, err := NewHandler(hub, options)
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.Handle("/live/", http.StripPrefix("/live", handler)) // below a prefix, as in most hosts
	web := httptest.NewServer(mux)
	t.Cleanup(web.Close)
	return &fixture{t, server, publisher, mux, web.URL + "/live", http.DefaultClient}
}

// publish publishes events of the run "r" of a workflow.
func (f *fixture) publish(workflow string, events ...notifier.Event) {
	f.t.Helper()
	for _, ev := range events {
		ev.WorkflowID, ev.RunID = workflow, "r"
		if err := f.publisher.Publish(ev); err != nil {
			f.t.Fatal(err)
		}
	}
	if err := f.publisher.Flush(f.t.Context()); err != nil {
		f.t.Fatal(err)
	}
}

// get requests JSON and returns the HTTP status.
func (f *fixture) get(path string, answer any) (status int) {
	f.t.Helper()
	response, err := http.Get(f.url + path)
	if err != nil {
		f.t.Fatal(err)
	}
	defer response.Body.Close()
	if err := json.NewDecoder(response.Body).Decode(answer); err != nil {
		f.t.Fatal(err)
	}
	return response.StatusCode
}

// follow opens an event stream. It returns the events as "task STATUS" with their ids.
func (f *fixture) follow(workflow, query, last string) (events <-chan [2]string, disconnect func()) {
	f.t.Helper()
	ctx, cancel := context.WithCancel(f.t.Context())
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, f.url+"/events?id="+url.QueryEscape(workflow)+query, http.NoBody)
	if err != nil {
		f.t.Fatal(err)
	}
	if last != "" {
		request.Header.Set("Last-Event-ID", last)
	}
	response, err := f.client.Do(request) //nolint:bodyclose // the goroutine below closes it
	if err != nil {
		f.t.Fatal(err)
	}
	if response.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(response.Body)
		f.t.Fatalf("got %s for the stream: %s", response.Status, text)
	}
	out := make(chan [2]string)
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer response.Body.Close()
		for message, err := range sse.Read(response.Body, nil) {
			var ev notifier.Event
			if err != nil || json.Unmarshal([]byte(message.Data), &ev) != nil {
				return
			}
			text := ev.TaskID + " " + string(ev.Status)
			if ev.Kind == notifier.KindGap {
				text = "gap " + ev.Reason
			}
			select {
			case out <- [2]string{text, message.LastEventID}:
			case <-ctx.Done():
				return
			}
		}
	}()
	disconnect = func() { cancel(); <-done }
	f.t.Cleanup(disconnect)
	return out, disconnect
}

// expect waits for events and returns the id of the last one.
func expect(t *testing.T, events <-chan [2]string, want ...string) (last string) {
	t.Helper()
	for _, text := range want {
		select {
		case got := <-events:
			if got[0] != text {
				t.Fatalf("got %q; want %q", got[0], text)
			}
			last = got[1]
		case <-time.After(30 * time.Second):
			t.Fatalf("did not get %q", text)
		}
	}
	return last
}

func task(id string, status notifier.Status) notifier.Event {
	return notifier.Event{TaskID: id, Attempt: 1, Status: status}
}

var (
	running = notifier.Event{Status: notifier.StatusRunning}
	success = notifier.Event{Status: notifier.StatusSuccess, Final: true}
)

func TestStream_resumes_after_the_last_event_of_the_browser(t *testing.T) {
	t.Parallel()
	f := start(t, Options{})
	const id = `a/b c?<script>"é`
	f.publish(id, running, task("charge", notifier.StatusRunning))
	events, disconnect := f.follow(id, "", "")
	expect(t, events, " RUNNING", "charge RUNNING")
	f.publish(id, task("charge", notifier.StatusSuccess))
	last := expect(t, events, "charge SUCCESS")
	disconnect()
	f.publish(id, task("mail", notifier.StatusRunning))
	events, _ = f.follow(id, "", last)
	expect(t, events, "mail RUNNING")
	f.publish(id, success)
	expect(t, events, " SUCCESS")

	events, _ = f.follow(id, "&from=start", "")
	expect(t, events, " RUNNING", "charge RUNNING", "charge SUCCESS", "mail RUNNING", " SUCCESS")
}

func TestStream_reports_lost_events_as_a_gap(t *testing.T) {
	t.Parallel()
	f := start(t, Options{})
	f.publish("w", running)
	events, disconnect := f.follow("w", "", "")
	last := expect(t, events, " RUNNING")
	disconnect()
	for range 40 { // more than the log keeps
		f.publish("w", task("a", notifier.StatusRunning), task("a", notifier.StatusWaiting))
	}
	events, _ = f.follow("w", "", last)
	expect(t, events, "gap "+notifier.GapTrimmed, " RUNNING")
	events, _ = f.follow("w", "&from=start", "")
	expect(t, events, "gap "+notifier.GapTrimmed, " RUNNING")
}

// With HTTP/2 a write deadline ends a stream even if nothing is being written.
func TestStream_stays_open_without_events(t *testing.T) {
	t.Parallel()
	f := start(t, Options{writeTimeout: 50 * time.Millisecond})
	server := httptest.NewUnstartedServer(f.handler)
	server.EnableHTTP2 = true
	server.StartTLS()
	t.Cleanup(server.Close)
	f.url, f.client = server.URL+"/live", server.Client()
	f.publish("w", running)
	events, _ := f.follow("w", "", "")
	expect(t, events, " RUNNING")
	quiet := time.NewTimer(200 * time.Millisecond)
	defer quiet.Stop()
	<-quiet.C
	f.publish("w", success)
	expect(t, events, " SUCCESS")
}

func TestStream_waits_for_the_end_of_an_outage(t *testing.T) {
	t.Parallel()
	f := start(t, Options{})
	f.publish("w", running)
	f.redis.Close()
	events, _ := f.follow("w", "", "")
	mini.Restart(t, f.redis)
	expect(t, events, " RUNNING")
}

func TestStream_refuses_more_than_the_maximum(t *testing.T) {
	t.Parallel()
	f := start(t, Options{MaxStreams: 3, MaxStreamsPerClient: 2, Client: func(r *http.Request) string { return r.URL.Query().Get("as") }})
	f.publish("w", running)
	_, disconnect := f.follow("w", "&as=a", "")
	f.follow("w", "&as=a", "")
	refused := func(as string, want int) {
		t.Helper()
		response, err := http.Get(f.url + "/workflows/w/events?as=" + as)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		if response.StatusCode != want || response.Header.Get("Retry-After") == "" {
			t.Errorf("got %s, Retry-After %q; want %d and a delay", response.Status, response.Header.Get("Retry-After"), want)
		}
	}
	refused("a", http.StatusTooManyRequests)
	f.follow("w", "&as=b", "")
	refused("c", http.StatusServiceUnavailable)
	disconnect()
	for deadline := time.Now().Add(30 * time.Second); ; { // the server notices the end of the connection a moment later
		response, err := http.Get(f.url + "/workflows/w/events?as=d&from=nowhere")
		if err != nil || time.Now().After(deadline) {
			t.Fatalf("got %v; want a free stream after a disconnection", err)
		}
		response.Body.Close()
		if response.StatusCode == http.StatusBadRequest {
			break
		}
	}
}

// slowClient lets another client ask while it reads its response.
type slowClient struct {
	http.ResponseWriter
	meanwhile func()
}

func (s slowClient) Write(text []byte) (int, error) {
	s.meanwhile()
	return s.ResponseWriter.Write(text)
}

func TestStream_refuses_slow_clients_without_delaying_others(t *testing.T) {
	t.Parallel()
	f := start(t, Options{MaxStreams: 1})
	f.publish("w", running)
	f.follow("w", "", "")
	request := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/live/events?id=w", http.NoBody)
	f.handler.ServeHTTP(slowClient{httptest.NewRecorder(), func() {
		answered := make(chan int, 1)
		go func() {
			response := httptest.NewRecorder()
			f.handler.ServeHTTP(response, request)
			answered <- response.Code
		}()
		select {
		case code := <-answered:
			if code != http.StatusServiceUnavailable {
				t.Errorf("got %d; want 503", code)
			}
		case <-time.After(10 * time.Second):
			t.Error("got no answer")
		}
	}}, request)
}

func TestStream_disconnects_a_client_that_does_not_read(t *testing.T) {
	t.Parallel()
	f := start(t, Options{MaxStreams: 1, writeTimeout: 100 * time.Millisecond})
	f.publish("w", running)
	conn, err := net.Dial("tcp", strings.TrimPrefix(strings.TrimSuffix(f.url, "/live"), "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, "GET /live/workflows/w/events HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	if line, err := bufio.NewReaderSize(conn, 16).ReadString('\n'); err != nil || !strings.Contains(line, "200") {
		t.Fatalf("got %q, %v; want status 200", line, err)
	}
	large, _ := json.Marshal(strings.Repeat("x", 15_000))
	for deadline := time.Now().Add(time.Minute); ; {
		for range 20 {
			f.publish("w", notifier.Event{Kind: notifier.KindProgress, TaskID: "a", Attempt: 1, Data: large})
		}
		response, err := http.Get(f.url + "/workflows/w/events?from=start")
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		if response.StatusCode == http.StatusOK {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal("the stream is still open")
		}
	}
}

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
	if status := f.get("/workflows/w", &answer); status != http.StatusServiceUnavailable || answer.Error != "Redis is away" {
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
			t.Errorf("%s: got policy %q", path, policy)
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
		_, err := NewHandler(new(notifier.Hub), options)
		if !errors.Is(err, ErrInvalidOptions) || !strings.Contains(err.Error(), "http://localhost:8233") {
			t.Errorf("%+v: got %v", options, err)
		}
	}
}
