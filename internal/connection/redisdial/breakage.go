package redisdial

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// breakages makes a client's pool discard (retire) its idle connections when one of the client's connections breaks.
//
// A load balancer or a firewall ends many connections together. The pool does not notice that under TLS, nor if they die
// without a close, so each dead connection would fail one more command.
//
// A slow Redis causes the same failures, and must not get a storm of new connections. Three rules prevent that. A
// connection is kept if Redis has responded on it since the failed request was sent. The failure of a new connection
// retires nothing. And connections are retired at most once in retireEvery.
type breakages struct {
	mu        sync.Mutex
	retiredAt time.Time

	cutoff atomic.Int64 // a value of uptime(); connections without a reply since then are discarded
}

// retireEvery is the shortest time between two rounds of discarding a client's idle connections.
const retireEvery = 3 * time.Second

var processStart = time.Now()

// uptime returns the nanoseconds since the process started. It serves as a monotonic timestamp that fits into an atomic
// variable.
func uptime() int64 { return int64(time.Since(processStart)) }

// watch wraps a dialer, so that the pool discards its idle connections when one of its connections breaks.
func (b *breakages) watch(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return &watchedConn{Conn: conn, breakages: b, dialedAt: uptime()}, nil
	}
}

// retire makes the pool discard the connections that have had no reply since cutoff, which is a value of uptime(). It
// does nothing if connections were retired less than retireEvery ago.
func (b *breakages) retire(cutoff int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if time.Since(b.retiredAt) >= retireEvery {
		b.retiredAt = time.Now()
		b.cutoff.Store(max(cutoff, b.cutoff.Load()))
	}
}

var errSuspect = errors.New("another connection of this client has broken")

// watchedConn is a connection that the pool discards after another one has broken. Commands in flight are not disturbed.
type watchedConn struct {
	net.Conn
	breakages *breakages

	// These timestamps are values of uptime(), or 0 if the event has not happened yet.
	dialedAt          int64
	sentAt, repliedAt atomic.Int64

	hasFailed atomic.Bool // the last read or write has failed
}

// Write implements net.Conn.
func (c *watchedConn) Write(data []byte) (int, error) {
	c.sentAt.Store(uptime())
	n, err := c.Conn.Write(data)
	c.observe(err)
	return n, err
}

// Read implements net.Conn.
func (c *watchedConn) Read(data []byte) (int, error) {
	n, err := c.Conn.Read(data)
	if n > 0 {
		c.repliedAt.Store(uptime())
	}
	c.observe(err)
	return n, err
}

// Close implements net.Conn. If the last read or write failed, it closes with a TCP reset (see ResetAtClose).
func (c *watchedConn) Close() error {
	if c.hasFailed.Load() {
		ResetAtClose(c.Conn)
	}
	return c.Conn.Close()
}

// ResetAtClose makes closing conn send a TCP reset and discard all undelivered data. The kernel would otherwise keep
// sending a request that has timed out, which could arrive after the retry and undo later writes. If this process is
// just starting a child process, the child shares the socket, so the reset is delayed until the child calls exec.
func ResetAtClose(conn net.Conn) {
	if tcp, ok := Transport(conn).(*net.TCPConn); ok {
		_ = tcp.SetLinger(0) // the error is ignored, because the connection may be closed already
	}
}

// observe records the result of a read or write. If a connection that worked before fails while it awaits a reply,
// observe makes the pool discard the client's idle connections.
func (c *watchedConn) observe(err error) {
	c.hasFailed.Store(err != nil)
	if err == nil || errors.Is(err, net.ErrClosed) { // ErrClosed only means that this process closed the connection
		return
	}
	if sentAt, repliedAt := c.sentAt.Load(), c.repliedAt.Load(); repliedAt != 0 && sentAt >= repliedAt {
		c.breakages.retire(sentAt)
	}
}

// SyscallConn fails once the connection is retired, which makes the pool of go-redis discard the connection.
func (c *watchedConn) SyscallConn() (syscall.RawConn, error) {
	if max(c.dialedAt, c.repliedAt.Load()) < c.breakages.cutoff.Load() {
		return nil, errSuspect
	}
	return Socket(c.Conn)
}

// NetConn returns the connection that the dialer created.
func (c *watchedConn) NetConn() net.Conn { return c.Conn }
