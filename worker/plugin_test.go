package worker_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/interceptor"
	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

func noEnvironment(string) (string, bool) { return "", false }

// testOptions returns options with an embedded Redis for the test alone.
func testOptions(t *testing.T) worker.Options {
	t.Helper()
	return worker.Options{
		Redis:       redisstate.Options{URL: "embedded://" + uuid.NewString()},
		Environment: noEnvironment,
		Registerer:  prometheus.NewRegistry(),
		Logger:      slog.New(slog.DiscardHandler),
	}
}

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

func TestNewPluginRejectsInvalidOptions(t *testing.T) {
	t.Parallel()
	cases := map[string]struct {
		change func(*worker.Options)
		want   []string
	}{
		"no URL":            {func(o *worker.Options) { o.Redis.URL = "" }, []string{"REDIS_URL", "embedded://"}},
		"an unknown scheme": {func(o *worker.Options) { o.Redis.URL = "http://localhost" }, []string{"scheme"}},
		"a lock below 1 s":  {func(o *worker.Options) { o.LockTTL = 1 }, []string{"LockTTL", "TTL is 1ns", "at least 1s"}},
		"long renewals":     {func(o *worker.Options) { o.LockTTL, o.LockRenewEvery = 4*time.Second, 3*time.Second }, []string{"LockRenewEvery", "RenewEvery is 3s", "half of TTL (2s)"}},
		"negative renewals": {func(o *worker.Options) { o.LockRenewEvery = -1 }, []string{"RenewEvery is -1ns"}},
		"a short flush":     {func(o *worker.Options) { o.FlushTimeout = 1 }, []string{"FlushTimeout", "is 1ns", "use 1ms"}},
		"a negative drain":  {func(o *worker.Options) { o.DrainTimeout = -1 }, []string{"DrainTimeout"}},
		"an invalid policy": {func(o *worker.Options) { o.Policies = map[string]interceptors.Policy{"x": {Lock: 9}} }, []string{`"x"`, "Lock"}},
		"several mistakes at once": {func(o *worker.Options) {
			o.DrainTimeout, o.FlushTimeout, o.RetryDelay = -1, -1, time.Microsecond
		}, []string{"DrainTimeout", "FlushTimeout", "RetryDelay"}},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := testOptions(t)
			c.change(&o)
			_, err := worker.NewPlugin(o)
			if err == nil {
				t.Fatal("got no error")
			}
			for _, part := range c.want {
				if !strings.Contains(err.Error(), part) {
					t.Errorf("want %q in the error; got %v", part, err)
				}
			}
		})
	}
}

func TestPluginReadsTheEnvironment(t *testing.T) {
	t.Parallel()
	env := map[string]string{"REDIS_URL": "redis://localhost", "REDIS_PASSWORD": "hunter2", "REDIS_TLS": "perhaps"}
	_, err := worker.NewPlugin(worker.Options{
		DrainTimeout: -1,
		Environment:  func(k string) (string, bool) { v, ok := env[k]; return v, ok },
		Registerer:   prometheus.NewRegistry(),
	})
	if err == nil || !strings.Contains(err.Error(), "REDIS_TLS") ||
		!strings.Contains(err.Error(), "DrainTimeout") || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("got %v; want REDIS_TLS, DrainTimeout and no password", err)
	}
}

func TestConfigureClient(t *testing.T) {
	t.Parallel()

	t.Run("adds its interceptor once", func(t *testing.T) {
		t.Parallel()
		plugin := newPlugin(t, testOptions(t))
		theirs := &interceptor.ClientInterceptorBase{}
		given := []interceptor.ClientInterceptor{theirs}
		o := client.Options{Interceptors: given}
		for range 3 {
			if err := plugin.ConfigureClient(t.Context(), client.PluginConfigureClientOptions{ClientOptions: &o}); err != nil {
				t.Fatal(err)
			}
		}
		if len(o.Interceptors) != 2 || o.Interceptors[0] != theirs || len(given) != 1 {
			t.Errorf("got the interceptors %v", o.Interceptors)
		}
	})

	t.Run("compresses requests only if the host says so", func(t *testing.T) {
		t.Parallel()
		plugin := newPlugin(t, testOptions(t))
		for given, want := range map[client.GrpcCompression]client.GrpcCompression{
			nil: &client.GrpcCompressionNone{}, &client.GrpcCompressionGzip{}: &client.GrpcCompressionGzip{},
		} {
			o := client.Options{ConnectionOptions: client.ConnectionOptions{GrpcCompression: given}}
			if err := plugin.ConfigureClient(t.Context(), client.PluginConfigureClientOptions{ClientOptions: &o}); err != nil {
				t.Fatal(err)
			}
			if got := o.ConnectionOptions.GrpcCompression; !reflect.DeepEqual(got, want) {
				t.Errorf("given %T: got %T; want %T", given, got, want)
			}
		}
	})

	t.Run("rejects a second Temporal namespace", func(t *testing.T) {
		t.Parallel()
		plugin := newPlugin(t, testOptions(t))
		configure := func(ns string) error {
			o := client.Options{Namespace: ns}
			return plugin.ConfigureClient(t.Context(), client.PluginConfigureClientOptions{ClientOptions: &o})
		}
		if err := configure(""); err != nil {
			t.Fatal(err)
		}
		if err := configure("default"); err != nil {
			t.Error("a client without a namespace uses \"default\"; got", err)
		}
		if err := configure("other"); err == nil || !strings.Contains(err.Error(), "one plugin per namespace") {
			t.Errorf("got %v", err)
		}
	})

	t.Run("rejects a Temporal namespace after the first use of Redis", func(t *testing.T) {
		t.Parallel()
		plugin := newPlugin(t, testOptions(t))
		if _, err := plugin.Store(t.Context()); err != nil { // the program saves a config before it dials
			t.Fatal(err)
		}
		o := client.Options{Namespace: "prod"}
		err := plugin.ConfigureClient(t.Context(), client.PluginConfigureClientOptions{ClientOptions: &o})
		if err == nil || !strings.Contains(err.Error(), `"prod"`) {
			t.Errorf("got %v", err)
		}
	})
}

func TestConfigureWorker(t *testing.T) {
	t.Parallel()
	atLeast := func(n int) sdkworker.PollerBehavior {
		return sdkworker.NewPollerBehaviorAutoscaling(sdkworker.PollerBehaviorAutoscalingOptions{InitialNumberOfPollers: n, MinimumNumberOfPollers: n})
	}
	two := sdkworker.NewPollerBehaviorSimpleMaximum(sdkworker.PollerBehaviorSimpleMaximumOptions{MaximumNumberOfPollers: 2})
	cases := map[string]struct {
		given              sdkworker.Options
		keep               bool
		activity, workflow sdkworker.PollerBehavior
	}{
		"scales pollers that are unset": {activity: atLeast(8), workflow: atLeast(8)},
		"keeps numbers of pollers":      {given: sdkworker.Options{MaxConcurrentActivityTaskPollers: 3}, workflow: atLeast(8)},
		"keeps poller behaviors":        {given: sdkworker.Options{WorkflowTaskPollerBehavior: two}, activity: atLeast(8), workflow: two},
		"KeepPollers changes nothing":   {keep: true},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := testOptions(t)
			o.KeepPollers = c.keep
			plugin, numbers := newPlugin(t, o), c.given.MaxConcurrentActivityTaskPollers
			for range 2 { // the plugin is on the client and on the worker
				if err := plugin.ConfigureWorker(t.Context(), sdkworker.PluginConfigureWorkerOptions{
					WorkerInstanceKey: "one", TaskQueue: "q", WorkerOptions: &c.given,
				}); err != nil {
					t.Fatal(err)
				}
			}
			if !reflect.DeepEqual(c.given.ActivityTaskPollerBehavior, c.activity) || !reflect.DeepEqual(c.given.WorkflowTaskPollerBehavior, c.workflow) {
				t.Errorf("got the pollers %+v and %+v; want %+v and %+v",
					c.given.ActivityTaskPollerBehavior, c.given.WorkflowTaskPollerBehavior, c.activity, c.workflow)
			}
			if c.given.MaxConcurrentActivityTaskPollers != numbers || c.given.MaxConcurrentWorkflowTaskPollers != 0 {
				t.Error("the plugin sets numbers of pollers, which switch off Temporal's scaling")
			}
			if eager := c.given.MaxEagerActivityReservationsPerWorkflowTask; (eager == nil) != c.keep {
				t.Errorf("got %v eager activities of a workflow task; want a number unless KeepPollers is set", eager)
			}
			if len(c.given.Interceptors) != 1 {
				t.Errorf("got %d interceptors; want 1", len(c.given.Interceptors))
			}
		})
	}
}

// registry records the activities that the plugin registers.
type registry struct {
	sdkworker.Registry
	mu    sync.Mutex
	names []string
}

func (r *registry) RegisterActivityWithOptions(_ any, o activity.RegisterOptions) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.names = append(r.names, o.Name)
}

// instance calls the plugin as the SDK does for one worker.
type instance struct {
	plugin  *worker.Plugin
	key     string
	options sdkworker.Options
	names   registry
}

func newInstance(t *testing.T, plugin *worker.Plugin, key string) *instance {
	t.Helper()
	i := &instance{plugin: plugin, key: key}
	err := plugin.ConfigureWorker(t.Context(), sdkworker.PluginConfigureWorkerOptions{
		WorkerInstanceKey: key, TaskQueue: "q", WorkerOptions: &i.options,
	})
	if err != nil {
		t.Fatal(err)
	}
	return i
}

func (i *instance) start(ctx context.Context, next func() error) error {
	o := sdkworker.PluginStartWorkerOptions{WorkerInstanceKey: i.key, WorkerRegistry: &i.names}
	return i.plugin.StartWorker(ctx, o, func(context.Context, sdkworker.PluginStartWorkerOptions) error { return next() })
}

func (i *instance) stop(ctx context.Context) {
	o := sdkworker.PluginStopWorkerOptions{WorkerInstanceKey: i.key}
	i.plugin.StopWorker(ctx, o, func(context.Context, sdkworker.PluginStopWorkerOptions) {})
}

func started() error { return nil }

// running starts a worker that runs until the end of the test.
func running(t *testing.T, plugin *worker.Plugin, key string) {
	t.Helper()
	i := newInstance(t, plugin, key)
	if err := i.start(t.Context(), started); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { i.stop(context.Background()) })
}

func TestLifecycle(t *testing.T) {
	t.Parallel()

	t.Run("registers and closes once if it is on client and worker", func(t *testing.T) {
		t.Parallel()
		plugin := newPlugin(t, testOptions(t))
		i := newInstance(t, plugin, "a")
		err := i.start(t.Context(), func() error { return i.start(t.Context(), started) })
		if err != nil {
			t.Fatal(err)
		}
		want := []string{activities.PinConfigsName, activities.DeleteConfigsName, activities.ExtendConfigsName}
		if !slices.Equal(i.names.names, want) {
			t.Errorf("got the activities %v; want %v", i.names.names, want)
		}
		i.stop(t.Context()) // the inner start
		if err := plugin.Close(t.Context()); !errors.Is(err, worker.ErrWorkersRunning) {
			t.Errorf("Close: got %v; want ErrWorkersRunning", err)
		}
		i.stop(t.Context())
		i.stop(t.Context()) // one more call does nothing
	})

	t.Run("closes everything after a failed start", func(t *testing.T) {
		t.Parallel()
		plugin := newPlugin(t, testOptions(t))
		i := newInstance(t, plugin, "a")
		boom := errors.New("boom")
		if err := i.start(t.Context(), func() error { return boom }); !errors.Is(err, boom) {
			t.Fatalf("start: got %v", err)
		}
		i.stop(t.Context()) // the SDK still calls the plugin in a later Stop
		if err := plugin.Close(t.Context()); err != nil {
			t.Error(err)
		}
	})

	t.Run("keeps an embedded Redis when the worker restarts", func(t *testing.T) {
		t.Parallel()
		plugin := newPlugin(t, testOptions(t))
		i := newInstance(t, plugin, "a")
		if err := i.start(t.Context(), started); err != nil {
			t.Fatal(err)
		}
		store, err := plugin.Store(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := store.Set(t.Context(), redisstate.Entry{ID: "kept", Value: map[string]int{"a": 1}}); err != nil {
			t.Fatal(err)
		}
		i.stop(t.Context())
		if err := i.start(t.Context(), started); err != nil {
			t.Fatal(err)
		}
		defer i.stop(t.Context())
		if _, err := store.Get(t.Context(), redisstate.ID("kept")); err != nil {
			t.Error(err)
		}
	})

	t.Run("returns ErrClosed after Close", func(t *testing.T) {
		t.Parallel()
		plugin := newPlugin(t, testOptions(t))
		if err := plugin.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		if _, err := plugin.Store(t.Context()); !errors.Is(err, worker.ErrClosed) {
			t.Errorf("Store: got %v", err)
		}
		i := newInstance(t, plugin, "a")
		if err := i.start(t.Context(), started); !errors.Is(err, worker.ErrClosed) {
			t.Errorf("start: got %v", err)
		}
	})
}

func closedAddr(t *testing.T) string {
	t.Helper()
	port, err := loopback.Port()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { loopback.Release(port) })
	return loopback.Address(port)
}

func TestStartChecksRedis(t *testing.T) {
	t.Parallel()
	const canary = "canary-6f1d"

	t.Run("a wrong password fails the start and is not in the error", func(t *testing.T) {
		t.Parallel()
		server := miniredis.RunT(t)
		server.RequireAuth("right")
		o := testOptions(t)
		o.Redis = redisstate.Options{URL: "redis://" + server.Addr(), Password: canary}
		i := newInstance(t, newPlugin(t, o), "a")
		err := i.start(t.Context(), started)
		if !errors.Is(err, redisstate.ErrDenied) || strings.Contains(err.Error(), canary) {
			t.Errorf("start: got %v", err)
		}
	})

	t.Run("a worker starts during an outage, but is not ready", func(t *testing.T) {
		t.Parallel()
		o := testOptions(t)
		o.Redis = redisstate.Options{URL: "redis://" + closedAddr(t)}
		plugin := newPlugin(t, o)
		running(t, plugin, "a")
		if status, _ := get(t, plugin, "/readyz"); status != http.StatusServiceUnavailable {
			t.Errorf("/readyz: got %d", status)
		}
		if status, _ := get(t, plugin, "/healthz"); status != http.StatusOK {
			t.Errorf("/healthz: got %d", status)
		}
	})

	t.Run("with FailFast an outage fails the start", func(t *testing.T) {
		t.Parallel()
		o := testOptions(t)
		o.Redis = redisstate.Options{URL: "redis://" + closedAddr(t)}
		o.FailFast = true
		i := newInstance(t, newPlugin(t, o), "a")
		if err := i.start(t.Context(), started); !errors.Is(err, redisstate.ErrUnavailable) {
			t.Errorf("start: got %v", err)
		}
	})
}

func get(t *testing.T, plugin *worker.Plugin, path string) (int, string) {
	t.Helper()
	recorder := httptest.NewRecorder()
	plugin.Handler().ServeHTTP(recorder, httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil))
	body, err := io.ReadAll(recorder.Body)
	if err != nil {
		t.Fatal(err)
	}
	return recorder.Code, string(body)
}

func TestHandler(t *testing.T) {
	t.Parallel()
	plugin := newPlugin(t, testOptions(t))
	if status, _ := get(t, plugin, "/readyz"); status != http.StatusServiceUnavailable {
		t.Errorf("/readyz before a worker started: got %d", status)
	}
	running(t, plugin, "a")
	if status, _ := get(t, plugin, "/readyz"); status != http.StatusOK {
		t.Errorf("/readyz: got %d", status)
	}
	if status, metrics := get(t, plugin, "/metrics"); status != http.StatusOK || !strings.Contains(metrics, "\nredis_cache_hits{") {
		t.Errorf("/metrics: got %d, %s", status, metrics)
	}
}
