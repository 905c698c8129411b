package web

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra/leak"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
	"github.com/compozy/temporal-redis/notifier"
)

func TestMain(m *testing.M) { leak.Main(m) }

// fixture is a handler behind an HTTP server, with a publisher.
type fixture struct {
	t         *testing.T
	redis     *miniredis.Miniredis
	hub       *notifier.Hub
	ofHub     *redis.Client
	publisher *notifier.BackgroundPublisher
	handler   http.Handler
	url       string
	client    *http.Client
}

func start(t *testing.T, options Options) *fixture {
	t.Helper()
	return startWithLog(t, options, 16)
}

func startWithLog(t *testing.T, options Options, logLength int) *fixture {
	t.Helper()
	server := mini.Start(t)
	client := redis.NewClient(&redis.Options{Addr: server.Addr(), ContextTimeoutEnabled: true, MaxRetries: -1})
	t.Cleanup(func() { _ = client.Close() })
	logger := slog.New(slog.DiscardHandler)
	publisher, err := notifier.NewPublisher(client, notifier.PublisherOptions{Logger: logger, Registerer: prometheus.NewRegistry(), LogLength: logLength})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = publisher.Close(context.Background()) })
	hub, err := notifier.NewSubscriber(client, notifier.SubscriberOptions{
		Logger: logger, Registerer: prometheus.NewRegistry(), ConnectTimeout: 3 * time.Second, CheckEvery: 50 * time.Millisecond,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = hub.Close() })
	if options.Authorize == nil {
		options.Authorize = AllowAll
	}
	handler, err := NewHandler(hub, options)
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.Handle("/live/", http.StripPrefix("/live", handler)) // below a prefix, as in most hosts
	web := httptest.NewServer(mux)
	t.Cleanup(web.Close)
	return &fixture{
		t: t, redis: server, hub: hub, ofHub: client, publisher: publisher,
		handler: mux, url: web.URL + "/live", client: http.DefaultClient,
	}
}

// publish publishes events of a workflow. Their run is "r" unless they name another.
func (f *fixture) publish(workflow string, events ...notifier.Event) {
	f.t.Helper()
	for _, ev := range events {
		ev.WorkflowID, ev.RunID = workflow, cmp.Or(ev.RunID, "r")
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

// statusOf returns the HTTP status of a request, and disconnects.
func (f *fixture) statusOf(path string) int {
	f.t.Helper()
	response, err := http.Get(f.url + path)
	if err != nil {
		f.t.Fatal(err)
	}
	response.Body.Close()
	return response.StatusCode
}

func task(id string, status notifier.Status) notifier.Event {
	return notifier.Event{TaskID: id, Attempt: 1, Status: status}
}

var (
	running = notifier.Event{Status: notifier.StatusRunning}
	success = notifier.Event{Status: notifier.StatusSuccess, Final: true}
)
