package redisdial

import (
	"context"
	"crypto/tls"
	"errors"
	"maps"
	"net"
	"os"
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
	pacer   pacer

	mu        sync.Mutex
	unreached map[string]Attempt // the last failed or unfinished dial for each address
}

// NewDialer returns a Dialer. The timeout limits a dial, including the TLS handshake. tlsConfig returns the settings
// for a new connection. If it is nil, connections are not encrypted.
func NewDialer(timeout time.Duration, tlsConfig func() *tls.Config) *Dialer {
	d := &Dialer{timeout: timeout, tls: tlsConfig, unreached: make(map[string]Attempt)}
	d.closed, d.close = context.WithCancel(context.Background())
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

// Dial can be used as the Dialer field of redis.Options. With TLS, it may wait for a busy server after another new
// connection has timed out (see pacer).
func (d *Dialer) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, d.timeout)
	defer cancel()
	defer context.AfterFunc(d.closed, cancel)()
	if err := d.pacer.wait(ctx, addr, func() timing { return d.knock(network, addr) }); err != nil {
		return nil, err
	}
	conn, t := d.connect(ctx, network, addr, d.tls)
	if d.UsesTLS() && os.IsTimeout(t.err) {
		d.pacer.noteTimeout(addr, t)
	}
	if t.err == nil && t.suggestsQueue() {
		conn = &queuedConn{Conn: conn, openedAt: time.Now(), starved: func() { d.pacer.noteStarvation(addr) }}
	}
	return conn, t.err
}

// knock measures how long the server takes to reject a handshake. That needs no cryptography, but waits in the same queue as
// other handshakes. The request is well-formed, so that a proxy routes it like the others.
func (d *Dialer) knock(network, addr string) timing {
	ctx, cancel := context.WithTimeout(d.closed, d.timeout)
	defer cancel()
	conn, t := d.connect(ctx, network, addr, func() *tls.Config {
		config := d.tls().Clone()
		config.MinVersion, config.MaxVersion = tls.VersionTLS13, tls.VersionTLS13
		config.CurvePreferences = []tls.CurveID{tls.MLKEM1024} // neither OpenSSL nor Go accepts it by default
		config.ClientSessionCache = nil                        // a failed handshake would delete the session
		return config
	})
	if t.err == nil {
		_ = conn.Close()
	}
	return t
}

// connect opens a connection, which is encrypted unless tlsConfig is nil.
func (d *Dialer) connect(ctx context.Context, network, addr string, tlsConfig func() *tls.Config) (conn net.Conn, t timing) {
	d.note(Attempt{Addr: addr})
	plain := net.Dialer{KeepAliveConfig: keepAlive}
	t.began = time.Now()
	conn, t.err = plain.DialContext(ctx, network, addr)
	accepted := t.err == nil
	if accepted && tlsConfig != nil {
		d.note(Attempt{Addr: addr, Accepted: true})
		config := tlsConfig()
		began := time.Now()
		conn, t.err = handshake(ctx, conn, addr, config)
		t.handshake = time.Since(began)
	}
	if t.err != nil {
		d.note(Attempt{Addr: addr, Accepted: accepted, ended: time.Now()})
		return nil, t
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.unreached, addr)
	return conn, t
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
