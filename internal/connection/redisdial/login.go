package redisdial

import (
	"bytes"
	"context"
	"net"
	"sync/atomic"
	"syscall"
	"time"
)

// closeIfLoginFails returns a dialer whose connections close themselves if Redis does not respond to the first command,
// or rejects the password. go-redis before 9.23 leaves their sockets to the garbage collector, so a fleet of workers
// with an expired password could use up Redis' maxclients.
func closeIfLoginFails(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return &loginConn{Conn: conn}, nil
	}
}

// errorReply is the first byte of an error reply.
const errorReply = '-'

// loginConn is a connection that closes itself if the login fails. To log in, go-redis sends HELLO, and then AUTH if
// HELLO fails.
type loginConn struct {
	net.Conn
	hasSentAuth atomic.Bool
	isAccepted  atomic.Bool // Redis has responded with something other than an error
	// failure is the error because of which the connection was closed. It is kept because go-redis uses the connection
	// once more, and reports only the last error.
	failure atomic.Pointer[error]
}

// explain replaces the error of a closed connection by the reason why it was closed.
func (c *loginConn) explain(err error) error {
	if failure := c.failure.Load(); err != nil && failure != nil {
		return *failure
	}
	return err
}

func (c *loginConn) SetReadDeadline(t time.Time) error { return c.explain(c.Conn.SetReadDeadline(t)) }

func (c *loginConn) SetWriteDeadline(t time.Time) error { return c.explain(c.Conn.SetWriteDeadline(t)) }

func (c *loginConn) fail(err error) {
	c.failure.CompareAndSwap(nil, &err)
	_ = c.Close()
}

func (c *loginConn) Write(p []byte) (int, error) {
	if !c.isAccepted.Load() {
		_, arguments, _ := bytes.Cut(p, []byte("\r\n"))
		c.hasSentAuth.Store(bytes.HasPrefix(arguments, []byte("$4\r\nauth\r\n")))
	}
	n, err := c.Conn.Write(p)
	if err != nil && !c.isAccepted.Load() {
		c.fail(err)
	}
	return n, c.explain(err)
}

func (c *loginConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	switch {
	case c.isAccepted.Load():
	case n > 0 && p[0] != errorReply:
		c.isAccepted.Store(true)
	case err != nil:
		c.fail(err)
	case c.hasSentAuth.Load() && bytes.HasSuffix(p[:n], []byte("\r\n")):
		_ = c.Close()
	}
	return n, c.explain(err)
}

// SyscallConn lets the pool check an idle connection.
func (c *loginConn) SyscallConn() (syscall.RawConn, error) { return Socket(c.Conn) }

// NetConn returns the connection that the dialer created.
func (c *loginConn) NetConn() net.Conn { return c.Conn }
