package attempt

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/interceptors/internal/events"
	"github.com/compozy/temporal-redis/internal/bridge/hold"
	"github.com/compozy/temporal-redis/internal/telemetry/telemetrytest"
	"github.com/compozy/temporal-redis/internal/temporalapi/callheader"
	"github.com/compozy/temporal-redis/internal/temporalapi/wiring"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
	"github.com/compozy/temporal-redis/locking"
)

func TestRunHolds_retries_a_release_and_logs_a_lost_lock(t *testing.T) {
	t.Parallel()
	server, log := mini.Start(t), new(telemetrytest.Log)
	client := redis.NewClient(&redis.Options{Addr: server.Addr(), MaxRetries: -1, ContextTimeoutEnabled: true})
	t.Cleanup(func() { _ = client.Close() })
	locks, err := locking.New(client, locking.Options{Namespace: "test", Registerer: prometheus.NewRegistry()})
	testinfra.Must(t, err)
	t.Cleanup(func() { _ = locks.Close(context.Background()) })

	replies := []string{"LOADING Redis is loading the dataset in memory", ""} // one for each try
	enter := func() (wiring.Resources, func(), error) {
		server.SetError(replies[0])
		replies = replies[1:]
		return wiring.Resources{Locks: locks}, func() {}, nil
	}
	w := &Worker{host: enteringHost{enter: enter}, events: new(events.Emitter), options: Options{Logger: slog.New(slog.NewTextHandler(log, nil))}}
	RunHolds{Worker: w}.Release(t.Context(), "default", workflow.Execution{ID: "a"}, callheader.HoldRef{Name: "acme", Grant: hold.Grant{Token: "lost"}})
	if len(replies) > 0 || !strings.Contains(log.String(), "it had lost the lock") {
		t.Errorf("got the log %q after %d tries; want the loss after 2", log.String(), 2-len(replies))
	}
}
