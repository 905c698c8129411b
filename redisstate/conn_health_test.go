package redisstate

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
)

func awaitHealth(t *testing.T, h *Health, want HealthState) HealthStatus {
	t.Helper()
	late := time.After(testTimeout)
	for {
		changed := h.Changed()
		if s := h.Status(); s.State == want {
			return s
		}
		select {
		case <-changed:
		case <-late:
			t.Fatalf("got %+v; want %v", h.Status(), want)
		}
	}
}

func TestHealth_follows_the_Redis_of_the_applications_client_after_Start(t *testing.T) {
	t.Parallel()
	server, o := newServer(t), quiet()
	o.Client = newClient(t, server)
	conn := connect(t, o)
	must(t, conn.Check(t.Context()))
	if s := conn.Health().Status(); s != (HealthStatus{}) || s.State.String() != "unknown" || len(server.Keys()) != 0 {
		t.Errorf("before Start: got %+v and the keys %q; want neither", s, server.Keys())
	}
	conn.Health().Start()
	conn.Health().Start()
	awaitHealth(t, conn.Health(), HealthUp)
	server.Close()
	if s := awaitHealth(t, conn.Health(), HealthDown); s.Reason == "" || s.Denied || s.Since.IsZero() {
		t.Errorf("got %+v; want a reason and a time", s)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := conn.Health().AwaitAvailable(ctx); !errors.Is(err, context.Canceled) || conn.Health().Available() {
		t.Errorf("got %v; want context.Canceled", err)
	}
	mini.Restart(t, server)
	if err := conn.Health().AwaitAvailable(t.Context()); err != nil {
		t.Error(err)
	}
	awaitHealth(t, conn.Health(), HealthUp)
}

func TestHealth_notices_errors_of_ordinary_commands(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	client := newClient(t, server)
	// An earlier connection instrumented the application's client, and its hook remains.
	earlier := quiet()
	earlier.Client, earlier.InstrumentClient = client, true
	must(t, connect(t, earlier).Close())
	for name, o := range map[string]Options{
		"our client":                             {URL: "redis://" + server.Addr(), MaxRetries: -1},
		"the application's client, instrumented": {Client: client, InstrumentClient: true},
		"the application's client":               {Client: newClient(t, server)},
	} {
		o.Logger, o.Registerer = quiet().Logger, quiet().Registerer
		conn := connect(t, o)
		conn.Health().Start()
		awaitHealth(t, conn.Health(), HealthUp)
		changed := conn.Health().Changed()
		conn.Client().AddHook(failCommand("get", io.EOF)) // runs below the hook of the connection
		if err := conn.Client().Get(t.Context(), "k").Err(); !errors.Is(err, io.EOF) {
			t.Fatalf("%s: got %v; want io.EOF", name, err)
		}
		noticed := false
		select {
		case <-changed:
			noticed = true
		default:
		}
		if want := o.Client == nil || o.InstrumentClient; noticed != want {
			t.Errorf("%s: got a new status: %v; want %v", name, noticed, want)
		}
		if err := conn.Close(); err != nil {
			t.Error(err)
		}
	}
}

func TestHealth_reports_that_access_is_denied(t *testing.T) {
	t.Parallel()
	o := quiet()
	o.Client = newDeniedClient(t)
	health := connect(t, o).Health()
	health.Start()
	testinfra.Eventually(t, "the status shows the denial", func() bool { return health.Status().Denied })
}

// tunnel makes a client dial another address than its options have.
type tunnel struct {
	redis.Hook
	to string
}

func (h *tunnel) DialHook(next redis.DialHook) redis.DialHook {
	return func(ctx context.Context, network, _ string) (net.Conn, error) { return next(ctx, network, h.to) }
}

func TestHealth_probes_through_the_dial_hooks_of_the_applications_client(t *testing.T) {
	t.Parallel()
	o := quiet()
	o.Client = newClientAt(t, unusedAddress(t))
	o.Client.AddHook(&tunnel{Hook: redistest.PassOn, to: newServer(t).Addr()})
	conn := connect(t, o)
	conn.Health().Start()
	awaitHealth(t, conn.Health(), HealthUp)
}
