package worker_test

import (
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/alicebob/miniredis/v2"

	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
	"github.com/compozy/temporal-redis/redisstate"
)

const (
	evictingInfo    = "redis_version:7.0.15\r\nrole:master\r\nmaxmemory_policy:allkeys-lru\r\n"
	evictionWarning = "maxmemory-policy is allkeys-lru"
)

// lockMaster returns the URL of a server that has nothing to warn of.
func lockMaster(t *testing.T, runID string) string {
	t.Helper()
	return "redis://" + serveInfo(t, "redis_version:7.0.15\r\nrole:master\r\nmaxmemory_policy:noeviction\r\naof_enabled:1\r\nrun_id:"+runID)
}

func deadLockMaster(t *testing.T) string {
	t.Helper()
	return "redis://" + closedAddress(t)
}

func wantLoggedOnce(t *testing.T, log *telemetrytest.Log, text string) {
	t.Helper()
	if got := strings.Count(log.String(), text); got != 1 {
		t.Errorf("got %q %d times; want it once in the log:\n%s", text, got, log)
	}
}

func TestStart_fails_with_a_wrong_password_and_does_not_show_it(t *testing.T) {
	t.Parallel()
	server := miniredis.RunT(t)
	server.RequireAuth("right")
	o := optionsFor(server.Addr())
	o.Redis.Password = canary

	err := newWorker(t, newPlugin(t, o)).start()
	if !errors.Is(err, redisstate.ErrDenied) {
		t.Errorf("got %v; want ErrDenied", err)
	}
	wantNoCanary(t, err)
}

func TestStart_succeeds_in_an_outage_but_the_worker_is_not_ready(t *testing.T) {
	t.Parallel()
	plugin := newPlugin(t, optionsFor(closedAddress(t)))
	startWorker(t, plugin)
	wantStatus(t, plugin, "/readyz", http.StatusServiceUnavailable)
	wantStatus(t, plugin, "/healthz", http.StatusOK)
}

func TestStart_lets_retries_wait_until_the_first_probe_has_succeeded(t *testing.T) {
	t.Parallel()
	plugin := newPlugin(t, optionsFor(mini.Start(t).Addr()))
	_, err := plugin.Store(t.Context()) // opens the connections
	testinfra.Must(t, err)
	if !plugin.IsFailing() {
		t.Error("Redis counts as healthy before any probe")
	}
	for _, health := range plugin.HealthMonitors() {
		go health.Start()
	}
	plugin.CheckMasters(t.Context())
	for _, health := range plugin.HealthMonitors() {
		if health.Status().State == redisstate.HealthUnknown {
			t.Error("the masters were checked before the first probe, so the result was ignored")
		}
	}
	testinfra.Eventually(t, "Redis counts as healthy", func() bool { return !plugin.IsFailing() })
}

func TestStart_fails_in_an_outage_with_FailFast(t *testing.T) {
	t.Parallel()
	o := optionsFor(closedAddress(t))
	o.FailFast = true
	err := newWorker(t, newPlugin(t, o)).start()
	if !errors.Is(err, redisstate.ErrUnavailable) {
		t.Errorf("got %v; want ErrUnavailable", err)
	}
}

func TestStart_warns_of_eviction_once_for_two_workers(t *testing.T) {
	t.Parallel()
	o := optionsFor(serveInfo(t, evictingInfo))
	log := captureLog(&o)
	plugin := newPlugin(t, o)
	startWorker(t, plugin)
	startWorker(t, plugin)

	wantStatus(t, plugin, "/readyz", http.StatusOK)
	const risk = `redis_evicting_servers{client="configs"} 1`
	if _, metrics := get(t, plugin, "/metrics"); !strings.Contains(metrics, risk) {
		t.Errorf("the metrics lack %s", risk)
	}
	wantLoggedOnce(t, log, evictionWarning)
	wantLoggedOnce(t, log, "noeviction")
}

func TestStart_in_an_outage_warns_of_eviction_as_soon_as_Redis_is_available(t *testing.T) {
	t.Parallel()
	address := closedAddress(t)
	o := optionsFor(address)
	o.Redis.MaxRetries = -1
	log := captureLog(&o)
	plugin := newPlugin(t, o)
	startWorker(t, plugin)

	mini.Says(t, address, evictingInfo)
	for range 2 { // the second reply must not repeat the warning
		testinfra.Eventually(t, "the worker is ready", func() bool {
			status, _ := get(t, plugin, "/readyz")
			return status == http.StatusOK
		})
	}
	wantLoggedOnce(t, log, evictionWarning)
}

func TestStart_is_ready_without_a_minority_of_lock_masters(t *testing.T) {
	t.Parallel()
	o := testOptions()
	o.LockURLs = []string{lockMaster(t, "1"), deadLockMaster(t), lockMaster(t, "3")}
	plugin := newPlugin(t, o)
	startWorker(t, plugin)
	wantStatus(t, plugin, "/readyz", http.StatusOK)
}

func TestStart_is_not_ready_without_a_majority_of_lock_masters(t *testing.T) {
	t.Parallel()
	o := testOptions()
	o.LockURLs = []string{deadLockMaster(t), deadLockMaster(t), lockMaster(t, "3")}
	log := captureLog(&o)
	plugin := newPlugin(t, o)
	startWorker(t, plugin)

	wantStatus(t, plugin, "/readyz", http.StatusServiceUnavailable)
	if want := "2 of 3 lock masters are unavailable"; !strings.Contains(log.String(), want) {
		t.Errorf("want %q in the log:\n%s", want, log)
	}
}

func TestStart_fails_if_two_lock_masters_are_one_server(t *testing.T) {
	t.Parallel()
	for name, configsURL := range map[string]string{
		"while the Redis of the configs is available": testOptions().Redis.URL,
		"while it is unavailable":                     "redis://" + closedAddress(t),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := testOptions()
			o.Redis.URL = configsURL
			o.LockURLs = []string{lockMaster(t, "same"), lockMaster(t, "other"), lockMaster(t, "same")}

			err := newWorker(t, newPlugin(t, o)).start()
			wantErrorWith(t, err, "lock masters 1 and 3 are the same server")
			if !errors.Is(err, redisstate.ErrUnsuitable) {
				t.Errorf("got %v; want ErrUnsuitable", err)
			}
		})
	}
}
