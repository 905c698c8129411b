//go:build unix

package redisdial_test

import (
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/redisdial"
	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/faultproxy"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest/mini"
)

const poolSize = 16

// balanced is a client behind a load balancer, with a full pool.
type balanced struct {
	*redis.Client
	balancer *faultproxy.Proxy
	dials    atomic.Int32 // since the pool was filled
}

// opaqueConn hides its socket from the pool, as TLS does.
type opaqueConn struct{ net.Conn }

func newBalanced(t *testing.T) *balanced {
	t.Helper()
	b := &balanced{balancer: faultproxy.Start(t, mini.Start(t).Addr())}
	b.Client = redisdial.NewClient(&redis.Options{
		Addr: b.balancer.Addr(), PoolSize: poolSize, PipelinePoolSize: -1, MaxRetries: -1, ContextTimeoutEnabled: true,
		Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
			b.dials.Add(1)
			conn, err := new(net.Dialer).DialContext(ctx, network, addr)
			return opaqueConn{conn}, err
		},
	})
	t.Cleanup(func() { _ = b.Close() })
	fillPool(t, b.Client)
	b.dials.Store(0)
	return b
}

// failOnce sends a command that must fail, and gives it little time.
func (b *balanced) failOnce(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if b.Ping(ctx).Err() == nil {
		t.Fatal("got no error from a connection with a fault")
	}
}

func TestNewClient_loses_one_command_to_a_pool_of_dead_connections(t *testing.T) {
	for name, kill := range map[string]func(*faultproxy.Proxy){
		"closed": (*faultproxy.Proxy).Reset,
		"silent": func(p *faultproxy.Proxy) { p.BlackHolePresent(faultproxy.Both) },
	} {
		t.Run(name, func(t *testing.T) {
			b := newBalanced(t)
			kill(b.balancer)
			b.failOnce(t)
			fillPool(t, b.Client) // every connection works
		})
	}
}

func TestNewClient_opens_no_storm_of_connections_to_a_slow_server(t *testing.T) {
	const timeouts = 10
	b := newBalanced(t)
	for range timeouts {
		b.balancer.Delay(100 * time.Millisecond)
		b.failOnce(t)
		b.balancer.Heal()
		fillPool(t, b.Client)
	}
	// go-redis itself replaces each connection that has timed out.
	if got, most := int(b.dials.Load()), timeouts+2*poolSize; got > most {
		t.Errorf("got %d new connections after %d timeouts; want at most %d", got, timeouts, most)
	}
}

func TestNewClient_keeps_the_connections_that_respond_while_another_one_hangs(t *testing.T) {
	b := newBalanced(t)
	hanging := b.Conn()
	blocked := make(chan error)
	ctx, cancel := context.WithTimeout(t.Context(), 2500*time.Millisecond) // leaves a busy machine time for a PING
	defer cancel()
	go func() { blocked <- hanging.Do(ctx, "blpop", "nothing", 0).Err() }()

	for {
		select {
		case <-blocked:
			_ = hanging.Close()
			if err := b.Ping(t.Context()).Err(); err != nil || b.dials.Load() > 0 {
				t.Errorf("got %v and %d new connections; want neither", err, b.dials.Load())
			}
			return
		case <-time.After(10 * time.Millisecond):
			b.Ping(t.Context())
		}
	}
}

func TestNewClient_resets_only_a_connection_whose_last_read_has_failed(t *testing.T) {
	for name, want := range map[string]error{"failed": syscall.ECONNRESET, "recovered": io.EOF} {
		t.Run(name, func(t *testing.T) {
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			testinfra.Must(t, err)
			defer listener.Close()
			client := redisdial.NewClient(&redis.Options{Addr: listener.Addr().String()})
			defer client.Close()
			near, err := client.Options().Dialer(t.Context(), "tcp", listener.Addr().String())
			testinfra.Must(t, err)
			far, err := listener.Accept()
			testinfra.Must(t, err)
			defer far.Close()
			receive := func() {
				_, _ = far.Write([]byte("+"))
				_ = near.SetReadDeadline(time.Time{})
				_, err := near.Read(make([]byte, 1))
				testinfra.Must(t, err)
			}

			receive()
			_ = near.SetReadDeadline(time.Now())
			_, _ = near.Read(make([]byte, 1))
			if name == "recovered" { // as a subscriber does
				receive()
			}
			_ = near.Close()
			if _, err := far.Read(make([]byte, 1)); !errors.Is(err, want) {
				t.Errorf("the server got %v; want %v", err, want)
			}
		})
	}
}
