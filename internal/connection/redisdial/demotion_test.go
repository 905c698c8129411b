//go:build unix

package redisdial_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
)

// As behind a proxy, open connections stay on the old primary, and new ones reach the new primary.
func TestNewClient_leaves_a_server_that_has_become_a_replica(t *testing.T) {
	ctx := t.Context()
	set := func(pipe redis.Pipeliner) error { return pipe.Set(ctx, "k", "v", 0).Err() }
	writes := map[string]func(*redis.Client) error{
		"command":     func(c *redis.Client) error { return c.Set(ctx, "k", "v", 0).Err() },
		"pipeline":    func(c *redis.Client) error { _, err := c.Pipelined(ctx, set); return err },
		"transaction": func(c *redis.Client) error { _, err := c.TxPipelined(ctx, set); return err },
	}
	for reply, wantLeft := range map[string]bool{
		"READONLY You can't write against a read only replica.":     true,
		"ERR READONLY You can't write against a read only replica.": true,
		"MASTERDOWN Link with MASTER is down":                       true,
		"OOM command not allowed when used memory > 'maxmemory'.":   false,
	} {
		for name, write := range writes {
			t.Run(reply[:12]+"/"+name, func(t *testing.T) {
				old, next := mini.Start(t), mini.Start(t)
				var primary atomic.Value
				primary.Store(old.Addr())
				o := options("proxy")
				o.PipelinePoolSize = -1 // one pool for all commands
				o.Dialer = func(ctx context.Context, network, _ string) (net.Conn, error) {
					return new(net.Dialer).DialContext(ctx, network, primary.Load().(string))
				}
				client := redisdial.NewClient(o)
				defer func() { _ = client.Close() }()
				fillPool(t, client)

				primary.Store(next.Addr())
				old.SetError(reply)
				if err := write(client); err == nil {
					t.Fatal("got no error from the old primary")
				}
				err := write(client)
				if left := err == nil && next.Exists("k"); left != wantLeft {
					t.Errorf("second write: got %v; reached the new primary: %t, want %t", err, left, wantLeft)
				}
			})
		}
	}
}

// fillPool opens as many connections as the pool holds, and leaves them idle.
func fillPool(t *testing.T, client *redis.Client) {
	t.Helper()
	var conns []*redis.Conn
	for range client.Options().PoolSize {
		conn := client.Conn()
		if err := conn.Ping(t.Context()).Err(); err != nil {
			t.Fatal(err)
		}
		conns = append(conns, conn)
	}
	for _, conn := range conns {
		_ = conn.Close()
	}
}
