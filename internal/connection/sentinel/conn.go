package sentinel

import (
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/redisdial"
)

// conn is a connection to a master. It passes on replies only while the sentinels report that server as the master.
type conn struct {
	net.Conn
	master       *Master
	addr         string
	readDeadline atomic.Pointer[time.Time]
	aborted      atomic.Pointer[error] // why the connection is no longer used
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n == 0 {
		return 0, c.explain(err)
	}
	deadline := *c.readDeadline.Load()
	if trustErr := c.master.awaitTrust(c.addr, deadline); trustErr != nil {
		c.abort(trustErr)
		return 0, trustErr
	}
	return n, err
}

// Write implements net.Conn.
func (c *conn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	return n, c.explain(err)
}

// SetReadDeadline implements net.Conn.
func (c *conn) SetReadDeadline(t time.Time) error {
	c.readDeadline.Store(&t)
	return c.explain(c.Conn.SetReadDeadline(t))
}

// SetWriteDeadline implements net.Conn.
func (c *conn) SetWriteDeadline(t time.Time) error { return c.explain(c.Conn.SetWriteDeadline(t)) }

// explain returns err or, if the connection was aborted and err is not nil, the reason for the abort.
func (c *conn) explain(err error) error {
	if why := c.aborted.Load(); why != nil && err != nil {
		return *why
	}
	return err
}

// abort closes the connection immediately, and wakes the goroutines that wait on it.
func (c *conn) abort(why error) {
	c.aborted.Store(&why)
	redisdial.ResetAtClose(c.Conn)
	_ = redisdial.Transport(c.Conn).Close() // closing TLS would write to the server, and might wait for it
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.master.forget(c)
	err := c.Conn.Close()
	if c.aborted.Load() != nil {
		return nil // abort has already closed the connection
	}
	return err
}

// NetConn returns the connection that the dialer created.
func (c *conn) NetConn() net.Conn { return c.Conn }

// SyscallConn lets the pool of go-redis check an idle connection. The pool removes the connection if SyscallConn fails,
// so that no command fails on a connection that was aborted earlier.
func (c *conn) SyscallConn() (syscall.RawConn, error) {
	if why := c.aborted.Load(); why != nil {
		return nil, *why
	}
	return redisdial.Socket(c.Conn)
}
