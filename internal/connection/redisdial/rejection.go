package redisdial

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"syscall"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// endAtRejection returns a dialer whose connections end at an error reply that leaves them useless. go-redis would
// keep using them:
//
//   - A server without room for a client says so and closes the connection. go-redis takes that for a server without
//     HELLO, writes again, and reports a broken pipe.
//   - A server may end a login when its token expires, and leave the connection open.
//   - If MULTI is rejected, go-redis does not read the other replies of the transaction. Later commands would get them.
func endAtRejection(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		c := &rejectableConn{Conn: conn}
		c.awaitsReply.Store(true) // a server that rejects the connection may send its error before any command
		return c, nil
	}
}

// errorReply is the first byte of an error reply.
const errorReply = '-'

var (
	// errLoggedOut wraps io.EOF, so that it has the effects of a connection that the server has closed.
	errLoggedOut     = fmt.Errorf("the server has ended the login of this connection: %w", io.EOF)
	errUnreadReplies = errors.New("the replies of a rejected transaction are unread")
)

// rejectableConn is a connection that checks the first reply to each request for an error that makes the connection
// unusable (see endAtRejection).
type rejectableConn struct {
	net.Conn
	awaitsReply      atomic.Bool
	hasSentMulti     atomic.Bool
	hasServed        atomic.Bool // the server has sent at least one reply that was not an error
	hasUnreadReplies atomic.Bool
	// ended is the error that all further reads and writes return. Returning it only once would not be enough, because
	// go-redis ignores the error of a read when it only peeks.
	ended atomic.Pointer[error]
}

func (c *rejectableConn) end(err error) error {
	c.ended.Store(&err)
	return err
}

func (c *rejectableConn) Write(p []byte) (int, error) {
	if ended := c.ended.Load(); ended != nil {
		return 0, *ended
	}
	if startsRequest := !c.awaitsReply.Swap(true); startsRequest {
		c.hasSentMulti.Store(bytes.HasPrefix(p, []byte("*1\r\n$5\r\nmulti\r\n")))
	}
	n, err := c.Conn.Write(p)
	if wasReset := errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET); wasReset && !c.hasServed.Load() {
		// The server may have sent an error reply before it reset the connection. After a reset, the read does not
		// block.
		if _, unread := c.Read(make([]byte, 256)); rediserr.IsReply(unread) {
			return n, unread
		}
	}
	return n, err
}

func (c *rejectableConn) Read(p []byte) (int, error) {
	if ended := c.ended.Load(); ended != nil {
		return 0, *ended
	}
	n, err := c.Conn.Read(p)
	if n == 0 || !c.awaitsReply.Swap(false) {
		return n, err
	}
	if p[0] != errorReply {
		c.hasServed.Store(true)
		return n, err
	}

	line, _, _ := bytes.Cut(p[1:n], []byte("\r\n"))
	reply := rediserr.LastReplyError(line)
	switch {
	// Redis replies with DENIED when it runs in protected mode.
	case rediserr.ReasonOf(reply) == rediserr.ReasonClients, rediserr.Code(reply) == "DENIED":
		return 0, c.end(reply)
	case rediserr.IsShutOut(reply) && c.hasServed.Load():
		return 0, c.end(errLoggedOut)
	case c.hasSentMulti.Load():
		c.hasUnreadReplies.Store(true)
	}
	return n, err
}

// SyscallConn fails after a rejected MULTI, which makes the pool of go-redis discard the connection.
func (c *rejectableConn) SyscallConn() (syscall.RawConn, error) {
	if c.hasUnreadReplies.Load() {
		return nil, errUnreadReplies
	}
	return Socket(c.Conn)
}

// NetConn returns the connection that the dialer created.
func (c *rejectableConn) NetConn() net.Conn { return c.Conn }
