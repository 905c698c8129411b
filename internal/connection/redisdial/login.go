package redisdial

import (
	"bytes"
	"context"
	"net"
	"sync/atomic"
	"syscall"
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

// loginConn watches the beginning of a connection. go-redis sends HELLO, and AUTH if that fails.
type loginConn struct {
	net.Conn
	hasSentAuth atomic.Bool
	isAccepted  atomic.Bool // Redis has responded with something other than an error
}

func (c *loginConn) Write(p []byte) (int, error) {
	if !c.isAccepted.Load() {
		_, arguments, _ := bytes.Cut(p, []byte("\r\n"))
		c.hasSentAuth.Store(bytes.HasPrefix(arguments, []byte("$4\r\nauth\r\n")))
	}
	n, err := c.Conn.Write(p)
	if err != nil && !c.isAccepted.Load() {
		_ = c.Close()
	}
	return n, err
}

func (c *loginConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	const errorReply = '-'
	switch {
	case c.isAccepted.Load():
	case n > 0 && p[0] != errorReply:
		c.isAccepted.Store(true)
	case err != nil, c.hasSentAuth.Load() && bytes.HasSuffix(p[:n], []byte("\r\n")):
		_ = c.Close()
	}
	return n, err
}

// SyscallConn lets the pool check an idle connection.
func (c *loginConn) SyscallConn() (syscall.RawConn, error) { return Socket(c.Conn) }

// NetConn returns the connection that the dialer created.
func (c *loginConn) NetConn() net.Conn { return c.Conn }
