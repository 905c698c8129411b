package redisstate

import (
	"bytes"
	"context"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// lossyDialer creates connections that lose replies. The server executes the request, and then the
// connection is closed.
type lossyDialer struct {
	drop func(request []byte) bool // whether to lose the reply
	lost atomic.Int64
}

// newClient returns a client with these connections that retries commands.
func (d *lossyDialer) newClient(t *testing.T, addr string) *redis.Client {
	t.Helper()
	client := redis.NewClient(&redis.Options{
		Addr: addr, Dialer: d.dial, ContextTimeoutEnabled: true,
		MaxRetries: 5, MinRetryBackoff: time.Millisecond, MaxRetryBackoff: 2 * time.Millisecond,
	})
	t.Cleanup(func() { _ = client.Close() })
	return client
}

func (d *lossyDialer) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	return &lossyConn{Conn: conn, dialer: d}, err
}

type lossyConn struct {
	net.Conn
	dialer   *lossyDialer
	dropping bool
}

func (c *lossyConn) Write(request []byte) (int, error) {
	if !c.dropping {
		c.dropping = c.dialer.drop(request)
	}
	return c.Conn.Write(request)
}

func (c *lossyConn) Read(reply []byte) (int, error) {
	if !c.dropping {
		return c.Conn.Read(reply)
	}
	if err := c.Conn.(*net.TCPConn).CloseWrite(); err != nil {
		return 0, err
	}
	_, _ = io.Copy(io.Discard, c.Conn) // waits until the whole request is executed
	c.dialer.lost.Add(1)
	return 0, io.EOF
}

// everyThird selects every third request that contains a command.
func everyThird(command string) func([]byte) bool {
	var seen atomic.Int64
	return func(request []byte) bool {
		if !bytes.Contains(bytes.ToLower(request), []byte("\r\n"+command+"\r\n")) {
			return false
		}
		return seen.Add(1)%3 == 0
	}
}
