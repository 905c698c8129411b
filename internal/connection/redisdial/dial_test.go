package redisdial_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/testinfra/leak"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
)

// dialLogs counts the lines about dials that go-redis logs in this process.
type dialLogs struct{ atomic.Int64 }

func (l *dialLogs) Printf(_ context.Context, format string, _ ...any) {
	if strings.Contains(format, "dial") {
		l.Add(1)
	}
}

var logged dialLogs

func TestMain(m *testing.M) {
	redis.SetLogger(&logged)
	leak.Main(m)
}

// stopped returns the address of a server that is down, and a function that starts it.
func stopped(t *testing.T) (address string, start func()) {
	t.Helper()
	server := mini.Start(t)
	address = server.Addr()
	server.Close()
	return address, func() {
		mini.Restart(t, server)
	}
}

func options(address string) *redis.Options {
	return &redis.Options{Addr: address, PoolSize: 4, MaxRetries: -1, DialerRetries: 1, ContextTimeoutEnabled: true}
}

func TestNewClient_fails_only_the_command_that_needed_a_failed_dial(t *testing.T) {
	address, start := stopped(t)
	before := logged.Load()
	client := redisdial.NewClient(options(address))
	defer func() { _ = client.Close() }()
	for range 20 { // five times the size of the pool
		err := client.Get(t.Context(), "k").Err()
		if dial, ok := errors.AsType[*net.OpError](err); !ok || dial.Op != "dial" {
			t.Fatalf("got %v; want the error of the dial", err)
		}
	}
	start()
	if err := client.Get(t.Context(), "k").Err(); !errors.Is(err, redis.Nil) {
		t.Errorf("got %v from the first command after Redis returned; want redis.Nil", err)
	}
	if got := logged.Load() - before; got != 0 {
		t.Errorf("got %d lines about dials in the log of go-redis; want none", got)
	}
}

func TestNewClient_works_with_idle_connections(t *testing.T) {
	address, start := stopped(t)
	o := options(address)
	o.MinIdleConns = 2 // the first ones are dialled before the client has its hook
	client := redisdial.NewClient(o)
	defer func() { _ = client.Close() }()
	for range 20 {
		if err := client.Get(t.Context(), "k").Err(); err == nil {
			t.Fatal("a server that is down answered")
		}
	}
	start()
	// The pool removes the connections that were dialled while Redis was down.
	failed := 0
	for range 20 {
		if err := client.Get(t.Context(), "k").Err(); !errors.Is(err, redis.Nil) {
			failed++
		}
	}
	if failed != 0 {
		t.Errorf("%d commands failed after Redis returned; want none", failed)
	}
}

func TestNewClient_serves_the_nodes_of_a_Cluster(t *testing.T) {
	address, start := stopped(t)
	before := logged.Load()
	cluster := redis.NewClusterClient(&redis.ClusterOptions{
		Addrs: []string{address}, NewClient: redisdial.NewClient, PoolSize: 2, DialerRetries: 1, ContextTimeoutEnabled: true,
		ClusterSlots: func(context.Context) ([]redis.ClusterSlot, error) {
			return []redis.ClusterSlot{{Start: 0, End: 16383, Nodes: []redis.ClusterNode{{Addr: address}}}}, nil
		},
	})
	defer func() { _ = cluster.Close() }()
	for range 10 {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		if err := cluster.Get(ctx, "k").Err(); err == nil {
			t.Fatal("a server that is down answered")
		}
		cancel()
	}
	start()
	if err := cluster.Get(t.Context(), "k").Err(); !errors.Is(err, redis.Nil) {
		t.Errorf("got %v from the first command after Redis returned; want redis.Nil", err)
	}
	if got := logged.Load() - before; got != 0 {
		t.Errorf("got %d lines about dials in the log of go-redis; want none", got)
	}
}
