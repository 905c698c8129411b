package worker_test

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"

	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

func TestLockURLs_come_from_the_environment(t *testing.T) {
	t.Parallel()
	configs, locks := mini.Start(t), []*miniredis.Miniredis{mini.Start(t), mini.Start(t), mini.Start(t)}
	for name, separator := range map[string]string{"commas": ",", "commas and spaces": " , ", "lines": "\n"} {
		o := testOptions(t)
		var urls []string
		for _, server := range locks {
			urls = append(urls, "redis://"+server.Addr())
		}
		o.Environment = func(name string) (string, bool) {
			value, ok := map[string]string{"REDIS_URL": "redis://" + configs.Addr(), "REDIS_LOCK_URLS": strings.Join(urls, separator)}[name]
			return value, ok
		}
		o.Redis = redisstate.Options{}
		o.LockQuarantine = -1
		plugin := newPlugin(t, o)
		manager, err := plugin.Locks(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		lease, err := manager.Acquire(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}
		held := 0
		for _, server := range locks {
			for _, key := range server.Keys() {
				if strings.Contains(key, ":lock:{") {
					held++
				}
			}
		}
		if held < 2 || len(configs.Keys()) != 0 {
			t.Errorf("%s: got the lock on %d masters, and the keys %v on the config server", name, held, configs.Keys())
		}
		if err := lease.Release(t.Context()); err != nil {
			t.Error(err)
		}
	}
}

func TestNewPlugin_rejects_invalid_lock_masters(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		urls []string
		says string
	}{
		"two":      {[]string{"redis://a", "redis://b"}, "2 masters"},
		"no URL":   {[]string{"redis://a", "redis://b", "postgres://:C4n4ry@c"}, "master 3"},
		"no user":  {[]string{"redis://a", "redis://u@b", "redis://c"}, "master 2"},
		"embedded": {[]string{""}, "master 1"},
	} {
		o := testOptions(t)
		o.LockURLs = test.urls
		_, err := worker.NewPlugin(o)
		if !errors.Is(err, worker.ErrInvalidOptions) || !strings.Contains(err.Error(), test.says) || !strings.Contains(err.Error(), "REDIS_LOCK_URLS") {
			t.Errorf("%s: got %v", name, err)
		}
		if err != nil && strings.Contains(err.Error(), "C4n4ry") {
			t.Errorf("%s: a password is in %v", name, err)
		}
	}
	o := testOptions(t)
	o.LockQuarantine = time.Second
	if _, err := worker.NewPlugin(o); !errors.Is(err, worker.ErrInvalidOptions) || !strings.Contains(err.Error(), "LockQuarantine") {
		t.Errorf("a quarantine shorter than a lease: got %v", err)
	}
}

func TestStart_checks_lock_masters(t *testing.T) {
	t.Parallel()
	const id = "redis_version:7.0.15\r\nrole:master\r\nmaxmemory_policy:noeviction\r\naof_enabled:1\r\nrun_id:"
	start := func(t *testing.T, urls []string, change ...func(*worker.Options)) (*worker.Plugin, *telemetrytest.Log, error) {
		t.Helper()
		var log telemetrytest.Log
		o := testOptions(t)
		o.Logger = slog.New(slog.NewTextHandler(&log, nil))
		o.LockURLs = urls
		for _, do := range change {
			do(&o)
		}
		o.Policies = map[string]interceptors.Policy{"charge": interceptors.Critical}
		plugin := newPlugin(t, o)
		i := newInstance(t, plugin, "a")
		t.Cleanup(func() { i.stop(context.Background()) })
		return plugin, &log, i.start(t.Context(), started)
	}
	infoServer := func(t *testing.T, info string) string { return "redis://" + mini.Says(t, "127.0.0.1:0", info) }
	t.Run("succeeds if a minority is down", func(t *testing.T) {
		t.Parallel()
		plugin, _, err := start(t, []string{infoServer(t, id+"1"), "redis://" + closedAddr(t), infoServer(t, id+"3")})
		if err != nil {
			t.Fatal(err)
		}
		if status, _ := get(t, plugin, "/readyz"); status != http.StatusOK {
			t.Errorf("/readyz: got %d", status)
		}
	})
	t.Run("is not ready if a majority is down", func(t *testing.T) {
		t.Parallel()
		plugin, log, err := start(t, []string{"redis://" + closedAddr(t), "redis://" + closedAddr(t), infoServer(t, id+"3")})
		if err != nil {
			t.Fatal(err)
		}
		if status, _ := get(t, plugin, "/readyz"); status == http.StatusOK || !strings.Contains(log.String(), "2 of 3 lock masters do not answer") {
			t.Errorf("/readyz: got %d and the log %s", status, log)
		}
	})
	t.Run("fails if two masters are one server", func(t *testing.T) {
		t.Parallel()
		configsAway := func(o *worker.Options) { o.Redis.URL = "redis://" + closedAddr(t) }
		for _, change := range []func(*worker.Options){func(*worker.Options) {}, configsAway} {
			_, _, err := start(t, []string{infoServer(t, id+"1"), infoServer(t, id+"2"), infoServer(t, id+"1")}, change)
			if !errors.Is(err, redisstate.ErrUnsuitable) || !strings.Contains(err.Error(), "lock masters 1 and 3 are the same server") {
				t.Errorf("got %v", err)
			}
		}
	})
}

func TestPlugin_Redis_gives_the_client_and_options_of_a_cache(t *testing.T) {
	t.Parallel()
	o := testOptions(t)
	o.TemporalNamespace = "orders"
	plugin := newPlugin(t, o)
	client, options, err := plugin.Redis(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	loads := 0
	states, err := redisstate.NewCache(client, redisstate.CacheOptions[int]{Kind: "workflow", Load: func(context.Context, string) (int, error) {
		loads++
		return 7, nil
	}}, options)
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if state, err := states.Get(t.Context(), "a"); state != 7 || err != nil {
			t.Fatalf("got %d, %v; want 7", state, err)
		}
	}
	names, err := client.Keys(t.Context(), "temporal-redis:orders:*").Result()
	if loads != 1 || err != nil || len(names) == 0 {
		t.Errorf("got %d loads and the keys %v, %v; want 1 load", loads, names, err)
	}
}
