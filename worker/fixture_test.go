package worker_test

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"uuid"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/activity"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra/leak"
	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

func TestMain(m *testing.M) {
	leak.Main(m)
}

const (
	// canary is a password or key that must not show anywhere.
	canary = "C4n4ry-s3cret-of-32-bytes-length"
	// encryptionKeys is a value of REDIS_ENCRYPTION_KEYS: one key of 32 zeros.
	encryptionKeys = "k1:AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="
	// noQuarantine is the LockQuarantine with which new lock masters vote immediately.
	noQuarantine = -1
)

// testOptions returns options with an embedded Redis for the test alone.
func testOptions() worker.Options {
	return worker.Options{
		Redis:       redisstate.Options{URL: "embedded://" + uuid.New().String()},
		Environment: environment(map[string]string{"TEMPORAL_NAMESPACE": "default"}),
		Registerer:  prometheus.NewRegistry(),
		Logger:      slog.New(slog.DiscardHandler),
	}
}

// optionsFor returns testOptions with the Redis at this address.
func optionsFor(address string) worker.Options {
	o := testOptions()
	o.Redis.URL, o.TemporalNamespace = "redis://"+address, "default"
	return o
}

func environment(variables map[string]string) func(string) (string, bool) {
	return func(name string) (string, bool) {
		value, found := variables[name]
		return value, found
	}
}

func captureLog(o *worker.Options) *telemetrytest.Log {
	log := new(telemetrytest.Log)
	o.Logger = slog.New(slog.NewTextHandler(log, nil))
	return log
}

// newPlugin returns a plugin that is closed at the end of the test.
func newPlugin(t *testing.T, o worker.Options) *worker.Plugin {
	t.Helper()
	plugin, err := worker.NewPlugin(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := plugin.Close(context.Background()); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	return plugin
}

// fakeWorker calls the plugin as the SDK does for one worker, and is that worker's registry.
type fakeWorker struct {
	sdkworker.Registry
	t          *testing.T
	plugin     *worker.Plugin
	key        string
	activities []string // the names that the plugin has registered
}

// newWorker configures a worker, which is stopped at the end of the test.
func newWorker(t *testing.T, plugin *worker.Plugin) *fakeWorker {
	t.Helper()
	w := &fakeWorker{t: t, plugin: plugin, key: uuid.New().String()}
	o := sdkworker.PluginConfigureWorkerOptions{WorkerInstanceKey: w.key, TaskQueue: "q", WorkerOptions: &sdkworker.Options{}}
	if err := plugin.ConfigureWorker(t.Context(), o); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(w.stop)
	return w
}

// startWorker is newWorker with a start that has to succeed.
func startWorker(t *testing.T, plugin *worker.Plugin) *fakeWorker {
	t.Helper()
	w := newWorker(t, plugin)
	if err := w.start(); err != nil {
		t.Fatal(err)
	}
	return w
}

func (w *fakeWorker) RegisterActivityWithOptions(_ any, o activity.RegisterOptions) {
	w.activities = append(w.activities, o.Name)
}

func (w *fakeWorker) start() error {
	return w.startAround(func() error { return nil })
}

// startAround starts the plugin, with next in place of the other plugins and the SDK's own start.
func (w *fakeWorker) startAround(next func() error) error {
	o := sdkworker.PluginStartWorkerOptions{WorkerInstanceKey: w.key, WorkerRegistry: w}
	return w.plugin.StartWorker(w.t.Context(), o, func(context.Context, sdkworker.PluginStartWorkerOptions) error { return next() })
}

func (w *fakeWorker) stop() {
	o := sdkworker.PluginStopWorkerOptions{WorkerInstanceKey: w.key}
	w.plugin.StopWorker(context.Background(), o, func(context.Context, sdkworker.PluginStopWorkerOptions) {})
}

// closedAddress returns a reserved address on which nothing listens.
func closedAddress(t *testing.T) string {
	t.Helper()
	port, err := loopback.Port()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { loopback.Release(port) })
	return loopback.Address(port)
}

// serveInfo returns the address of a server that responds to INFO with this text.
func serveInfo(t *testing.T, info string) string {
	t.Helper()
	return mini.Says(t, "127.0.0.1:0", "# Server\r\n"+info)
}

// get sends a request to the plugin's handler.
func get(t *testing.T, plugin *worker.Plugin, path string) (status int, body string) {
	t.Helper()
	recorder := httptest.NewRecorder()
	plugin.Handler().ServeHTTP(recorder, httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil))
	return recorder.Code, recorder.Body.String()
}

// wantStatus checks the status of a reply of the plugin's handler, and returns its body.
func wantStatus(t *testing.T, plugin *worker.Plugin, path string, want int) (body string) {
	t.Helper()
	status, body := get(t, plugin, path)
	if status != want {
		t.Errorf("%s: got %d, %s; want %d", path, status, body, want)
	}
	return body
}

// wantErrorWith checks that there is an error, and that its text has all parts.
func wantErrorWith(t *testing.T, err error, parts ...string) {
	t.Helper()
	if err == nil {
		t.Fatalf("got no error; want one with %q", parts)
	}
	for _, part := range parts {
		if !strings.Contains(err.Error(), part) {
			t.Errorf("got %v; want %q in the error", err, part)
		}
	}
}

// wantNoCanary checks that the text of an error does not reveal the password.
func wantNoCanary(t *testing.T, err error) {
	t.Helper()
	if err != nil && strings.Contains(err.Error(), canary) {
		t.Errorf("got the password in the error %v", err)
	}
}
