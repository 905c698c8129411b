package worker

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
	"github.com/compozy/temporal-redis/redisstate"
)

// waitTimeout limits each wait of a test.
const waitTimeout = 30 * time.Second

// run starts a worker with a new plugin.
func run(t *testing.T, o Options) *Plugin {
	t.Helper()
	o.Environment = func(string) (string, bool) { return "", false }
	o.Registerer, o.Logger = prometheus.NewRegistry(), slog.New(slog.DiscardHandler)
	plugin, err := NewPlugin(o)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := plugin.start(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		plugin.stop(context.Background(), "a")
		if err := plugin.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return plugin
}

// await waits until the condition holds.
func await(t *testing.T, is func() bool) {
	t.Helper()
	for late := time.Now().Add(waitTimeout); !is(); <-time.After(time.Millisecond) {
		if time.Now().After(late) {
			t.Fatal("the expected state was not reached")
		}
	}
}

func awaitState(t *testing.T, one *connection, want redisstate.HealthState) {
	t.Helper()
	await(t, func() bool { return one.Health().Status().State == want })
}

func awaitAvailable(t *testing.T, s *runtime, want bool) {
	t.Helper()
	await(t, func() bool { return s.Available() == want })
}

func (p *Plugin) readiness(t *testing.T) (int, string) {
	t.Helper()
	recorder := httptest.NewRecorder()
	p.Handler().ServeHTTP(recorder, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/readyz", nil))
	return recorder.Code, strings.TrimSpace(recorder.Body.String())
}

func TestReadyz_fails_during_an_outage_without_asking_Redis(t *testing.T) {
	t.Parallel()
	server := mini.Start(t)
	address := server.Addr()
	plugin := run(t, Options{Redis: redisstate.Options{URL: "redis://" + address}})
	h := plugin.rt
	for _, one := range h.connections {
		awaitState(t, one, redisstate.HealthUp)
	}
	if status, text := plugin.readiness(t); status != http.StatusOK {
		t.Errorf("/readyz: got %d, %s", status, text)
	}
	server.Close()
	awaitAvailable(t, h, false)
	began := time.Now()
	if status, text := plugin.readiness(t); status != http.StatusServiceUnavailable || strings.Contains(text, address) {
		t.Errorf("/readyz: got %d, %s", status, text)
	}
	if took := time.Since(began); took > readyTimeout/2 {
		t.Errorf("/readyz took %v; want a reply without a request to Redis", took)
	}
	mini.Restart(t, server)
	awaitAvailable(t, h, true)
	if status, text := plugin.readiness(t); status != http.StatusOK {
		t.Errorf("/readyz: got %d, %s", status, text)
	}
}

func TestHealth_needs_the_config_server_and_most_lock_masters(t *testing.T) {
	t.Parallel()
	configs, masters := mini.Start(t), []*miniredis.Miniredis{mini.Start(t), mini.Start(t), mini.Start(t)}
	o := Options{Redis: redisstate.Options{URL: "redis://" + configs.Addr()}, LockQuarantine: -1}
	for _, m := range masters {
		o.LockURLs = append(o.LockURLs, "redis://"+m.Addr())
	}
	plugin := run(t, o)
	h := plugin.rt
	for _, one := range h.connections {
		awaitState(t, one, redisstate.HealthUp)
	}
	if status, text := plugin.readiness(t); status != http.StatusOK {
		t.Fatalf("/readyz: got %d, %s", status, text)
	}

	masters[0].Close()
	awaitState(t, h.lockConns[0], redisstate.HealthDown)
	if !h.Available() {
		t.Error("the worker is unavailable with two of three lock masters")
	}
	if status, text := plugin.readiness(t); status != http.StatusOK {
		t.Errorf("/readyz with two of three lock masters: got %d, %s", status, text)
	}

	masters[1].Close()
	awaitAvailable(t, h, false)
	mini.Restart(t, masters[1])
	awaitAvailable(t, h, true)
	configs.Close()
	awaitAvailable(t, h, false)
}
