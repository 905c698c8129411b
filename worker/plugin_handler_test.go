package worker_test

import (
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

func awaitHealth(t *testing.T, want redisstate.HealthState, monitors ...*redisstate.Health) {
	t.Helper()
	for _, monitor := range monitors {
		testinfra.Eventually(t, "Redis is "+want.String(), func() bool { return monitor.Status().State == want })
	}
}

func awaitOutage(t *testing.T, plugin *worker.Plugin) {
	t.Helper()
	testinfra.Eventually(t, "the plugin finds the outage", func() bool { return !plugin.Available() })
}

func awaitRecovery(t *testing.T, plugin *worker.Plugin) {
	t.Helper()
	testinfra.Eventually(t, "the plugin finds that the outage is over", plugin.Available)
}

func TestHandler_is_ready_and_has_metrics_once_a_worker_runs(t *testing.T) {
	t.Parallel()
	plugin := newPlugin(t, testOptions())
	wantStatus(t, plugin, "/readyz", http.StatusServiceUnavailable)

	startWorker(t, plugin)
	wantStatus(t, plugin, "/readyz", http.StatusOK)
	metrics := wantStatus(t, plugin, "/metrics", http.StatusOK)
	if !strings.Contains(metrics, "\nredis_cache_hits{") {
		t.Errorf("want redis_cache_hits in the metrics:\n%s", metrics)
	}
}

func TestHandler_compresses_metrics_unless_a_middleware_does(t *testing.T) {
	t.Parallel()
	handler := newPlugin(t, testOptions()).Handler()
	for vary, want := range map[string]string{"Origin": "gzip", "Origin, Accept-Encoding": ""} {
		request := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/metrics", nil)
		request.Header.Set("Accept-Encoding", "gzip")
		response := httptest.NewRecorder()
		response.Header().Set("Vary", vary)
		handler.ServeHTTP(response, request)
		if got := response.Header().Get("Content-Encoding"); got != want {
			t.Errorf("with Vary: %s, got the encoding %q; want %q", vary, got, want)
		}
	}
}

func TestReadyz_fails_during_an_outage_without_asking_Redis(t *testing.T) {
	t.Parallel()
	server := mini.Start(t)
	address := server.Addr()
	plugin := newPlugin(t, optionsFor(address))
	startWorker(t, plugin)
	awaitHealth(t, redisstate.HealthUp, plugin.HealthMonitors()...)
	wantStatus(t, plugin, "/readyz", http.StatusOK)

	server.Close()
	awaitOutage(t, plugin)
	watch := testinfra.StartStopwatch(t)
	reply := wantStatus(t, plugin, "/readyz", http.StatusServiceUnavailable)
	if took := watch.Elapsed(); took > worker.ReadyTimeout/2 {
		t.Errorf("/readyz took %v; want a reply without a request to Redis", took)
	}
	if strings.Contains(reply, address) {
		t.Errorf("got the address of Redis in the reply %q", reply)
	}

	mini.Restart(t, server)
	awaitRecovery(t, plugin)
	wantStatus(t, plugin, "/readyz", http.StatusOK)
}

func TestReadyz_needs_the_config_server_and_most_lock_masters(t *testing.T) {
	t.Parallel()
	configs := mini.Start(t)
	masters := []*miniredis.Miniredis{mini.Start(t), mini.Start(t), mini.Start(t)}
	o := optionsFor(configs.Addr())
	o.LockURLs = urlsOf(masters)
	o.LockQuarantine = noQuarantine
	plugin := newPlugin(t, o)
	startWorker(t, plugin)
	_, masterConns, err := plugin.Conns(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	awaitHealth(t, redisstate.HealthUp, plugin.HealthMonitors()...)
	wantStatus(t, plugin, "/readyz", http.StatusOK)

	masters[0].Close()
	awaitHealth(t, redisstate.HealthDown, masterConns[0].Health())
	if !plugin.Available() {
		t.Error("the worker is unavailable with two of three lock masters")
	}
	wantStatus(t, plugin, "/readyz", http.StatusOK)

	masters[1].Close()
	awaitOutage(t, plugin)
	mini.Restart(t, masters[1])
	awaitRecovery(t, plugin)

	configs.Close()
	awaitOutage(t, plugin)
}

// One of three lock masters has hung since before the worker started. Kubernetes gives a probe 1 s by default.
func TestReadyz_does_not_wait_for_a_lock_master_that_is_down(t *testing.T) {
	t.Parallel()
	silent, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	testinfra.Must(t, err)
	defer silent.Close()
	o := optionsFor(mini.Start(t).Addr())
	o.LockURLs = append(urlsOf([]*miniredis.Miniredis{mini.Start(t), mini.Start(t)}), "redis://"+silent.Addr().String())
	o.LockQuarantine, o.StartTimeout = noQuarantine, 2*time.Second
	plugin := newPlugin(t, o)
	startWorker(t, plugin)
	_, masters, err := plugin.Conns(t.Context())
	testinfra.Must(t, err)
	awaitHealth(t, redisstate.HealthDown, masters[2].Health())

	watch := testinfra.StartStopwatch(t)
	wantStatus(t, plugin, "/readyz", http.StatusOK)
	if took := watch.Elapsed(); took > time.Second {
		t.Errorf("the probe took %v; want under 1s", took)
	}
}
