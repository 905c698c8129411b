package redisdial

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"syscall"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// demotions makes a client's pool discard all its connections when a reply shows that its server has become a replica.
//
// After a failover behind a proxy or a DNS name, open connections stay on the old primary, and only new ones reach the
// new primary. go-redis closes just the connection that got the reply, and only for the exact code READONLY. It
// misses the "ERR READONLY" of proxies, and MASTERDOWN.
type demotions struct {
	count atomic.Uint64
}

var _ redis.Hook = (*demotions)(nil)

// track wraps a dialer, so that the pool discards its connections once a reply shows that the server has become a
// replica.
func (d *demotions) track(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		before := d.count.Load()
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return &trackedConn{Conn: conn, demotions: d, countAtDial: before}, nil
	}
}

// DialHook implements redis.Hook.
func (*demotions) DialHook(next redis.DialHook) redis.DialHook { return next }

// ProcessHook implements redis.Hook.
func (d *demotions) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		err := next(ctx, cmd)
		d.observe(err)
		return err
	}
}

// ProcessPipelineHook implements redis.Hook.
func (d *demotions) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		err := next(ctx, cmds)
		for _, cmd := range cmds {
			d.observe(cmd.Err())
		}
		return err
	}
}

func (d *demotions) observe(err error) {
	if reason := rediserr.ReasonOf(err); reason == rediserr.ReasonReadOnly || reason == rediserr.ReasonMasterDown {
		d.count.Add(1)
	}
}

var errRetired = errors.New("the server of this connection has become a replica")

// trackedConn is a connection that the pool discards once the server has become a replica. Commands in flight are not
// disturbed.
type trackedConn struct {
	net.Conn
	demotions   *demotions
	countAtDial uint64
}

// SyscallConn fails if the server has become a replica since the dial. On Unix the pool calls it before it reuses a
// connection, and discards the connection if it fails.
func (c *trackedConn) SyscallConn() (syscall.RawConn, error) {
	if c.demotions.count.Load() != c.countAtDial {
		return nil, errRetired
	}
	return Socket(c.Conn)
}

// NetConn returns the connection that the dialer created.
func (c *trackedConn) NetConn() net.Conn { return c.Conn }

// Socket implements the method SyscallConn of a type that wraps conn.
func Socket(conn net.Conn) (syscall.RawConn, error) {
	if socket, ok := conn.(syscall.Conn); ok {
		return socket.SyscallConn()
	}
	return hiddenSocket{}, nil
}

// hiddenSocket stands for the socket under TLS, and passes every check. If the pool of go-redis checked the real
// socket, it would mistake encrypted bytes for an unread reply.
type hiddenSocket struct{}

func (hiddenSocket) Control(func(uintptr)) error    { return nil }
func (hiddenSocket) Read(func(uintptr) bool) error  { return nil }
func (hiddenSocket) Write(func(uintptr) bool) error { return nil }
