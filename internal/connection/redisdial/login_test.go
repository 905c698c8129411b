package redisdial_test

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
)

func TestClient_closes_a_connection_whose_login_fails(t *testing.T) {
	t.Parallel()
	guarded := mini.Start(t)
	guarded.RequireAuth("right")
	silent, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = silent.Close() })

	for name, c := range map[string]struct {
		address, password string
		timeout           time.Duration
		fails             bool
	}{
		"the right password": {guarded.Addr(), "right", time.Minute, false},
		"a wrong password":   {guarded.Addr(), "wrong", time.Minute, true},
		"no response":        {silent.Addr().String(), "right", 20 * time.Millisecond, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dialed := make(chan net.Conn, 1)
			o := options(c.address)
			o.Password, o.ReadTimeout = c.password, c.timeout
			o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
				conn, err := new(net.Dialer).DialContext(ctx, network, addr)
				dialed <- conn
				return conn, err
			}
			client := redisdial.NewClient(o)
			defer client.Close()

			err := client.Ping(t.Context()).Err()
			if (err != nil) != c.fails || (c.password == "wrong" && !redis.IsAuthError(err)) {
				t.Errorf("got %v; want Redis' own response", err)
			}
			if isClosed := errors.Is((<-dialed).SetDeadline(time.Time{}), net.ErrClosed); isClosed != c.fails {
				t.Errorf("the socket is closed: %v; want %v", isClosed, c.fails)
			}
		})
	}
}
