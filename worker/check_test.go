package worker_test

import (
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
	"github.com/compozy/temporal-redis/redisstate"
)

const evictingInfo = "redis_version:7.0.15\r\nrole:master\r\nmaxmemory_policy:allkeys-lru\r\n"

func TestStartLogsRisksOfTheRedisConfiguration(t *testing.T) {
	t.Parallel()
	t.Run("once for two workers", func(t *testing.T) {
		t.Parallel()
		var log telemetrytest.Log
		o := testOptions(t)
		o.Logger = slog.New(slog.NewTextHandler(&log, nil))
		o.Redis = redisstate.Options{URL: "redis://" + mini.Says(t, "127.0.0.1:0", evictingInfo)}
		plugin := newPlugin(t, o)
		running(t, plugin, "a")
		running(t, plugin, "b")
		if status, _ := get(t, plugin, "/readyz"); status != http.StatusOK {
			t.Errorf("/readyz: got %d", status)
		}
		if _, metrics := get(t, plugin, "/metrics"); !strings.Contains(metrics, `redis_evicting_servers{client="configs"} 1`) {
			t.Error("the metrics do not show the risk")
		}
		if strings.Count(log.String(), "maxmemory-policy is allkeys-lru") != 1 || strings.Count(log.String(), "noeviction") != 1 {
			t.Errorf("got the log %s", &log)
		}
	})

	t.Run("as soon as Redis answers", func(t *testing.T) {
		t.Parallel()
		var log telemetrytest.Log
		address := closedAddr(t)
		o := testOptions(t)
		o.Logger = slog.New(slog.NewTextHandler(&log, nil))
		o.Redis = redisstate.Options{URL: "redis://" + address, MaxRetries: -1}
		plugin := newPlugin(t, o)
		running(t, plugin, "a")
		mini.Says(t, address, evictingInfo)
		late := time.After(30 * time.Second)
		for ready := 0; ready < 2; { // two successful replies
			if status, _ := get(t, plugin, "/readyz"); status == http.StatusOK {
				ready++
				continue
			}
			select {
			case <-time.After(10 * time.Millisecond):
			case <-late:
				t.Fatal("/readyz does not get ready")
			}
		}
		if strings.Count(log.String(), "maxmemory-policy is allkeys-lru") != 1 {
			t.Errorf("got the log %s", &log)
		}
	})
}
