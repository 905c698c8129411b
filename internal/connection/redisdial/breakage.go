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

// breakages retires the idle connections of a client when one of its connections breaks.
//
// A load balancer or a firewall ends many connections together. The pool does not notice that under TLS, nor if they die
// without a close, so each dead connection would fail one more command.
//
// A slow Redis looks the same, and must not get a storm of new connections. So a connection stays if Redis has responded
// on it since the failed request, the failure of a new connection retires nothing, and retirements are retireEvery apart.
type breakages struct {
	mu        sync.Mutex
	retiredAt time.Time

	cutoff atomic.Int64 // connections without a reply since this uptime are retired
}

// retireEvery is the shortest time between two retirements.
const retireEvery = 3 * time.Second

var processStart = time.Now()

// uptime is a monotonic time that fits into an atomic variable.
func uptime() int64 { return int64(time.Since(processStart)) }

// watch returns a dialer whose connections retire when one of them breaks.
func (b *breakages) watch(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return &watchedConn{Conn: conn, breakages: b, dialedAt: uptime()}, nil
	}
}

// retire retires the connections that have had no reply since an uptime.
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

	// These are uptimes, or 0 for never.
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

// Close implements net.Conn. It resets a connection that has failed.
func (c *watchedConn) Close() error {
	if c.hasFailed.Load() {
		ResetAtClose(c.Conn)
	}
	return c.Conn.Close()
}

// ResetAtClose makes the kernel drop what it has not delivered when conn is closed. It would otherwise keep sending a
// request that has timed out, which could arrive after the retry and undo later writes. If this process is starting a child,
// the reset waits for its exec.
func ResetAtClose(conn net.Conn) {
	if tcp, ok := Transport(conn).(*net.TCPConn); ok {
		_ = tcp.SetLinger(0) // it may be closed already
	}
}

// observe reports a breakage if a connection that has worked fails while a request is unanswered.
func (c *watchedConn) observe(err error) {
	c.hasFailed.Store(err != nil)
	if err == nil || errors.Is(err, net.ErrClosed) { // this process has closed it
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
