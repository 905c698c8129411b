package redisdial

import (
	"context"
	"crypto/tls"
	"errors"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// Dialer opens connections, with or without TLS. For each address that it has not reached, it remembers whether the
// dial got as far as the TLS handshake. That helps to explain a timeout, whose error says only that the caller's
// deadline has passed. It is safe for concurrent use.
type Dialer struct {
	timeout time.Duration
	tls     func() *tls.Config
	closed  context.Context // done after Close
	close   context.CancelFunc
	pacer   *pacer

	mu        sync.Mutex
	unreached map[string]Attempt // the last failed or unfinished dial for each address
}

// NewDialer returns a Dialer. The timeout limits a dial, including the TLS handshake. tlsConfig returns the settings
// for a new connection. If it is nil, connections are not encrypted.
func NewDialer(timeout time.Duration, tlsConfig func() *tls.Config) *Dialer {
	d := &Dialer{timeout: timeout, tls: tlsConfig, unreached: make(map[string]Attempt)}
	d.closed, d.close = context.WithCancel(context.Background())
	d.pacer = newPacer(d.closed)
	return d
}

// UsesTLS reports whether connections are encrypted.
func (d *Dialer) UsesTLS() bool { return d.tls != nil }

// Close cancels the dials that are in flight, and all later ones. A client of go-redis does not cancel its own dials
// when it is closed.
func (d *Dialer) Close() { d.close() }

// Attempt is a dial that has failed, or is in flight.
type Attempt struct {
	Addr     string
	Accepted bool      // the server accepted the connection, and the TLS handshake followed
	ended    time.Time // zero while the dial is in flight
}

// As in go-redis, the kernel finds a dead peer of an idle connection after 45 s.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 30 * time.Second, Interval: 5 * time.Second, Count: 3}

// Dial can be used as the Dialer field of redis.Options. After a TLS handshake has timed out, it may wait for other dials to
// the same address (see pacer).
func (d *Dialer) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, d.timeout)
	defer cancel()
	defer context.AfterFunc(d.closed, cancel)()
	return d.pacer.dial(ctx, addr, func(ctx context.Context) dialResult { return d.connect(ctx, network, addr) })
}

// connect opens a connection. The Dialer's timeout limits only its TCP part, because a paced handshake may take longer.
func (d *Dialer) connect(ctx context.Context, network, addr string) (r dialResult) {
	d.note(Attempt{Addr: addr})
	plain := net.Dialer{Timeout: d.timeout, KeepAliveConfig: keepAlive}
	began := time.Now()
	r.conn, r.err = plain.DialContext(ctx, network, addr)
	r.roundTrip = time.Since(began)
	accepted := r.err == nil
	if accepted && d.UsesTLS() {
		d.note(Attempt{Addr: addr, Accepted: true})
		config := d.tls()
		began = time.Now()
		r.conn, r.err = handshake(ctx, r.conn, addr, config)
		r.handshake = time.Since(began)
	}
	if r.err != nil {
		d.note(Attempt{Addr: addr, Accepted: accepted, ended: time.Now()})
		return r
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.unreached, addr)
	return r
}

// Unreached returns the last dial to each address, if that dial is still in flight or has failed since the given time.
// The result is sorted by address.
func (d *Dialer) Unreached(since time.Time) []Attempt {
	d.mu.Lock()
	defer d.mu.Unlock()
	attempts := slices.SortedFunc(maps.Values(d.unreached), func(a, b Attempt) int { return strings.Compare(a.Addr, b.Addr) })
	return slices.DeleteFunc(attempts, func(a Attempt) bool { return a.endedBefore(since) })
}

// handshake performs the TLS handshake on conn, and closes conn if the handshake fails. Without a ServerName, the
// certificate has to name the host of addr.
func handshake(ctx context.Context, conn net.Conn, addr string, config *tls.Config) (net.Conn, error) {
	if config.ServerName == "" {
		config = config.Clone()
		config.ServerName, _, _ = net.SplitHostPort(addr)
	}
	encrypted := tls.Client(conn, config)
	if err := encrypted.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return &tlsConn{Conn: encrypted}, nil
}

// tlsConn reports why a server has rejected the client's certificate. In TLS 1.3, the server's alert arrives after the
// client has completed its handshake. If the server also resets the connection before the first write, that write fails
// with an error that hides the cause. So Write then reads the alert, and returns it instead.
type tlsConn struct {
	net.Conn
	hasWritten atomic.Bool
}

// Write implements net.Conn.
func (c *tlsConn) Write(data []byte) (int, error) {
	isFirst := !c.hasWritten.Swap(true)
	n, err := c.Conn.Write(data)
	wasReset := errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
	if !isFirst || !wasReset {
		return n, err
	}
	// Look for a TLS alert from the server. The read does not block, because the connection was reset.
	_, unread := c.Read(make([]byte, 1))
	if rediserr.ReasonOf(unread) == rediserr.ReasonTLS {
		return n, unread
	}
	return n, err
}

// NetConn returns the *tls.Conn.
func (c *tlsConn) NetConn() net.Conn { return c.Conn }

// Transport returns the connection under all wrappers, including TLS.
func Transport(conn net.Conn) net.Conn {
	if wrapper, ok := conn.(interface{ NetConn() net.Conn }); ok {
		return Transport(wrapper.NetConn())
	}
	return conn
}

// rememberFor is how long a failed dial is kept for Unreached. Entries have to expire, because the addresses of a
// Cluster's nodes change over time.
const rememberFor = time.Minute

func (d *Dialer) note(a Attempt) {
	d.mu.Lock()
	defer d.mu.Unlock()
	oldestKept := time.Now().Add(-rememberFor)
	maps.DeleteFunc(d.unreached, func(_ string, old Attempt) bool { return old.endedBefore(oldestKept) })
	d.unreached[a.Addr] = a
}

func (a Attempt) endedBefore(t time.Time) bool { return !a.ended.IsZero() && a.ended.Before(t) }
