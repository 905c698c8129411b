package redisdial

import (
	"net"
	"os"
	"sync/atomic"
	"time"
)

// minQueue is how long a handshake has to take, apart from the distance, to suggest a queue at the server. A silence after a
// quicker one has another cause, such as a hang behind a proxy.
const minQueue = 100 * time.Millisecond

// suggestsQueue reports whether a handshake that has just ended was slow. It takes up to two round trips, and TCP takes one.
func (t timing) suggestsQueue() bool {
	roundTrip := time.Since(t.began) - t.handshake
	return t.handshake > minQueue+2*roundTrip
}

// queuedConn is a connection whose handshake suggests a queue. It reports if a command follows at once, and times out after
// more than maxLag. A shorter wait says more about the caller's deadline than about the server.
//
// Redis 7.0 serves no open connection while new ones wait. So a fleet can keep it busy with handshakes that all succeed: the
// first command of each connection times out, and its client dials again.
type queuedConn struct {
	net.Conn
	openedAt time.Time
	starved  func()
	hasRead  atomic.Bool
}

// Read implements net.Conn.
func (c *queuedConn) Read(data []byte) (int, error) {
	if c.hasRead.Swap(true) || time.Since(c.openedAt) > maxLag {
		return c.Conn.Read(data)
	}
	began := time.Now()
	n, err := c.Conn.Read(data)
	if os.IsTimeout(err) && time.Since(began) > maxLag {
		c.starved()
	}
	return n, err
}

// NetConn returns the encrypted connection.
func (c *queuedConn) NetConn() net.Conn { return c.Conn }
