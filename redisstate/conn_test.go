package redisstate

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/compozy/temporal-redis/internal/connection/redisurl"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
)

func connect(t testing.TB, o Options) *Conn {
	t.Helper()
	if o.Registerer == nil {
		o.Registerer = prometheus.NewRegistry()
	}
	conn, err := Connect(t.Context(), o)
	must(t, err)
	t.Cleanup(func() {
		if err := conn.Close(); err != nil {
			t.Error(err)
		}
	})
	return conn
}

func TestConnect_works_without_Redis_and_recovers_with_the_next_command(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	address := server.Addr()
	server.Close()
	conn := connect(t, Options{URL: "redis://:C4n4ry@" + address, PoolSize: 2, MaxRetries: -1})
	watch := testinfra.StartStopwatch(t)
	for range 10 { // after this many failures go-redis dials only once a second
		err := conn.Check(t.Context())
		if !errors.Is(err, ErrUnavailable) || errors.Is(err, ErrDenied) {
			t.Fatalf("got %v; want ErrUnavailable", err)
		}
		if !strings.Contains(err.Error(), address) || strings.Contains(err.Error(), "C4n4ry") || strings.Contains(err.Error(), "\n") {
			t.Errorf("got %v; want one line with %s and without the password", err, address)
		}
	}
	if took := watch.Elapsed(); took > checkTimeout+time.Second {
		t.Errorf("10 checks took %v; want at most %v", took, checkTimeout+time.Second)
	}
	server.RequireAuth("C4n4ry")
	mini.Restart(t, server)
	if err := conn.Check(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestStore_honors_the_callers_deadline_on_a_silent_server(t *testing.T) {
	t.Parallel()
	store := newStore(t, connect(t, Options{URL: "redis://" + silentServer(t)}).Client(), quiet())
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	watch := testinfra.StartStopwatch(t)
	_, err := store.Get(ctx, ID("a"))
	if err == nil || errors.Is(err, ErrNotFound) {
		t.Errorf("got %v; want a timeout", err)
	}
	if took := watch.Elapsed(); took > 2*time.Second {
		t.Errorf("took %v; want about 100ms", took)
	}
}

func TestConnect_names_the_certificate_file_that_it_cannot_read(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	empty := filepath.Join(dir, "empty.pem")
	must(t, os.WriteFile(empty, []byte("nothing"), 0o600))
	for name, test := range map[string]struct {
		tls     TLSOptions
		message string
	}{
		"no CA file":        {TLSOptions{CAFile: filepath.Join(dir, "none.pem")}, "REDIS_TLS_CA"},
		"no CA in the file": {TLSOptions{CAFile: empty}, "no PEM certificate"},
		"no certificate":    {TLSOptions{CertFile: empty, KeyFile: empty}, "REDIS_TLS_CERT"},
	} {
		_, err := Connect(t.Context(), Options{URL: "rediss://h", TLS: test.tls, Registerer: prometheus.NewRegistry()})
		wantError(t, name, err, ErrInvalidOptions, test.message)
	}
}

func TestConnect_does_not_close_the_client_of_the_application(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	client := newClient(t, server)
	conn, err := Connect(t.Context(), Options{Client: client, Registerer: prometheus.NewRegistry()})
	must(t, err)
	if conn.Client() != redis.UniversalClient(client) {
		t.Error("got another client")
	}
	if err := conn.Check(t.Context()); err != nil {
		t.Error(err)
	}
	for range 2 {
		if err := conn.Close(); err != nil {
			t.Error(err)
		}
	}
	if err := client.Ping(t.Context()).Err(); err != nil {
		t.Errorf("got %v from the client after Close; want nil", err)
	}
}

// With maintenance notifications, go-redis finds the type of endpoint by a lookup.
func TestConnect_does_not_look_up_the_host(t *testing.T) {
	t.Parallel()
	client, _ := connect(t, Options{URL: "redis://localhost:1"}).Client().(*redis.Client)
	if got := client.Options().MaintNotificationsConfig.Mode; got != maintnotifications.ModeDisabled {
		t.Errorf("got the mode %q of maintenance notifications; want them disabled", got)
	}
}

func TestClose_succeeds_if_the_application_has_closed_the_client(t *testing.T) {
	t.Parallel()
	o := quiet()
	o.URL = "redis://" + newServer(t).Addr()
	conn := connect(t, o)
	must(t, conn.Client().Close())
	must(t, conn.Close())
}

// A connection whose login has failed has closed itself, but is still in the pool for a moment.
func TestClose_succeeds_while_a_login_fails(t *testing.T) {
	t.Parallel()
	o := quiet()
	o.URL = "redis://" + loopback.Serve(t, func(conn net.Conn) { _ = conn.Close() }).Addr().String()
	conn := connect(t, o)
	// The hook also sees the commands of the login.
	conn.Client().AddHook(redistest.OnCommand(func(ctx context.Context, cmd redis.Cmder, send redis.ProcessHook) error {
		err := send(ctx, cmd)
		if closeErr := conn.Close(); closeErr != nil {
			t.Errorf("got %v from Close; want nil", closeErr)
		}
		return err
	}))
	if err := conn.Client().Ping(t.Context()).Err(); err == nil {
		t.Fatal("got no error from a server that closes each connection")
	}
	if err := conn.Client().Ping(t.Context()).Err(); !errors.Is(err, redis.ErrClosed) {
		t.Errorf("got %v; want a closed client", err)
	}
}

func TestClose_closes_the_rest_if_closing_the_client_fails(t *testing.T) {
	t.Parallel()
	o := quiet()
	o.URL = "embedded://close-fails"
	conn := connect(t, o)
	must(t, conn.Client().Close()) // so the next Close of the client fails

	must(t, conn.Close())
	listening := loopback.Serve(t, func(conn net.Conn) { _ = conn.Close() }).Addr().String()
	select {
	case <-conn.embedded.redis.Ctx.Done():
	default:
		t.Error("the embedded Redis still runs")
	}
	testinfra.Eventually(t, "the dialer rejects dials", func() bool {
		dialed, err := conn.dialer.Dial(t.Context(), "tcp", listening)
		if err == nil {
			_ = dialed.Close()
		}
		return errors.Is(err, context.Canceled)
	})
}

func TestConn_recognizes_the_deployment_of_the_applications_client(t *testing.T) {
	t.Parallel()
	for want, client := range map[redisurl.Kind]*redis.Client{
		redisurl.Sentinel:   redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "m", SentinelAddrs: []string{unusedAddress(t)}}),
		redisurl.UnixSocket: redis.NewClient(&redis.Options{Network: "unix", Addr: t.TempDir() + "/redis.sock"}),
	} {
		if got := kindOf(client); got != want {
			t.Errorf("got %s; want %s", got, want)
		}
		must(t, client.Close())
	}
}

func TestConnect_shows_the_TLS_settings_in_the_options_of_its_client(t *testing.T) {
	t.Parallel()
	o := quiet()
	o.URL, o.TLS.ServerName = "rediss://"+unusedAddress(t), "redis.test"
	got := connect(t, o).Client().(*redis.Client).Options().TLSConfig
	if got == nil || got.ServerName != o.TLS.ServerName {
		t.Errorf("got %+v; want the server name %s", got, o.TLS.ServerName)
	}
}
