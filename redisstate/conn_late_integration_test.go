//go:build integration

package redisstate_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
)

func TestConn_drops_the_undelivered_part_of_a_request_that_has_timed_out(t *testing.T) {
	t.Run("plain", func(t *testing.T) {
		server := redistest.Start(t)
		wantNoLateWrite(t, redisstate.Options{URL: server.URL()}, server)
	})
	t.Run("TLS", func(t *testing.T) {
		server := redistest.Start(t, redistest.WithTLS())
		wantNoLateWrite(t, redisstate.Options{URL: server.URL(), TLS: redisstate.TLSOptions{CAFile: server.Certificates().CAFile}}, server)
	})
}

const lateKey = "late"

// wantNoLateWrite lets a write time out while the client's kernel still has a part of it, as after packet loss. Here the
// master of lateKey is stopped, and the value does not fit into its receive buffer.
//
// Its callers are not parallel. Other tests start processes, and a child keeps the socket open until its exec.
func wantNoLateWrite(t *testing.T, o redisstate.Options, master *redistest.Server) {
	t.Helper()
	o.PoolSize, o.MaxRetries = 1, -1
	conn, _ := newConn(t, o)
	must(t, conn.Client().Append(t.Context(), lateKey, "old").Err())

	must(t, master.Pause())
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	err := conn.Client().Append(ctx, lateKey, strings.Repeat("x", 512<<10)).Err()
	must(t, master.Resume())
	if err == nil {
		t.Fatal("got no error from a stopped server")
	}

	control := master.ControlClient(t)
	testinfra.Eventually(t, "the server has closed the connection", func() bool {
		clients, err := control.ClientList(t.Context()).Result()
		return err == nil && !strings.Contains(clients, "cmd=append")
	})
	if got := control.Get(t.Context(), lateKey).Val(); got != "old" {
		t.Errorf("the value has %d bytes; want the old one", len(got))
	}
}
