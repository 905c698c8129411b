package redisdial

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"
)

const (
	// maxLag is how long a quick handshake may take, beyond its round trips. It has to be short, because Redis 7.0 serves no
	// open connection while new ones wait.
	maxLag = 100 * time.Millisecond
	// paceFor is how long dials can be paced after the last timeout. The link may have become slower for good.
	paceFor = time.Minute
	// maxAddresses bounds pacer.quickest, because the addresses of a Cluster's nodes change over time.
	maxAddresses = 1024
)

// pacer keeps a fleet from overloading Redis with TLS handshakes. It is safe for concurrent use.
//
// A handshake takes milliseconds of Redis' only thread, even if the client has given up. After a hang, the handshakes that
// have piled up delay the new ones, which time out and are repeated too. With enough workers, Redis would never catch up.
// So after a handshake has timed out, the dials to that address take turns (see turns), until one is quick.
type pacer struct {
	closed context.Context // cancels the paced handshakes

	mu       sync.Mutex
	lines    map[string]*line         // by address
	quickest map[string]time.Duration // the quickest handshake with each address that has had one outside of a line
}

// line is the state of an address at which a handshake has timed out.
type line struct {
	turns      *turns
	released   chan struct{} // closed when the dials no longer take turns, and nil from then on
	releasedAt time.Time     // when released became nil
	timedOutAt time.Time     // when a handshake last timed out
}

// release ends the turns, unless they have ended already.
func (l *line) release() {
	if l.released != nil {
		close(l.released)
		l.released, l.releasedAt = nil, time.Now()
	}
}

// dialResult is the result of a dial.
type dialResult struct {
	conn      net.Conn
	err       error
	roundTrip time.Duration // how long TCP took, for which the kernel responds even if Redis is busy
	handshake time.Duration // how long TLS took; 0 if it did not start
	quickest  time.Duration // of the earlier handshakes with that address; 0 if it is unknown
}

// isQuick reports whether the dial has succeeded, and has not waited for Redis. TLS takes up to two round trips, and a third
// allows for jitter. Behind a proxy, only earlier handshakes show the distance.
func (r dialResult) isQuick() bool {
	wasRepeated := r.roundTrip >= time.Second // TCP tries again after a second, as when Redis' backlog is full
	expected := 3 * r.quickest / 2
	if !wasRepeated {
		expected = max(expected, 3*r.roundTrip)
	}
	return r.err == nil && r.handshake <= expected+maxLag
}

// timedOut reports whether the server has accepted the connection, but has not completed the handshake in time.
func (r dialResult) timedOut() bool {
	return r.handshake > 0 && errors.Is(r.err, context.DeadlineExceeded)
}

type connectFunc = func(context.Context) dialResult

func newPacer(closed context.Context) *pacer {
	return &pacer{closed: closed, lines: make(map[string]*line), quickest: make(map[string]time.Duration)}
}

// dial returns a connection from connect, or one that another dial to addr has started.
func (p *pacer) dial(ctx context.Context, addr string, connect connectFunc) (net.Conn, error) {
	recorded := func(ctx context.Context) dialResult { return p.record(addr, connect(ctx)) }
	if l := p.lineAt(addr); l.released != nil {
		select {
		case l.turns.current <- struct{}{}:
			return l.turns.take(ctx, p.closed, recorded)
		case conn := <-l.turns.unclaimed:
			return conn, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-l.released:
		}
	}
	r := recorded(ctx)
	return r.conn, r.err
}

// lineAt returns a copy of the line of an address, or the zero value if it has none.
func (p *pacer) lineAt(addr string) line {
	p.mu.Lock()
	defer p.mu.Unlock()
	for addr, l := range p.lines {
		if time.Since(l.timedOutAt) > paceFor {
			l.release()
			delete(p.lines, addr)
		}
	}
	if l := p.lines[addr]; l != nil {
		return *l
	}
	return line{}
}

// record starts or ends the turns at an address, according to the result of a dial. It returns r with the field quickest.
func (p *pacer) record(addr string, r dialResult) dialResult {
	if r.err != nil && !r.timedOut() {
		return r // other failures say nothing about the load
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.lines[addr]
	r.quickest = p.quickest[addr]
	switch {
	case r.timedOut():
		if l == nil {
			l = &line{turns: newTurns(), releasedAt: time.Now()}
			p.lines[addr] = l
		}
		l.timedOutAt = time.Now()
	case r.handshake < r.quickest, r.quickest == 0 && l == nil: // a first handshake in a line may have waited for Redis
		if len(p.quickest) >= maxAddresses {
			clear(p.quickest)
		}
		p.quickest[addr] = r.handshake
	}

	switch {
	case l == nil:
	case !r.isQuick() && l.released == nil:
		l.released = make(chan struct{})
		l.turns.discount(time.Since(l.releasedAt))
	case r.isQuick() && l.released != nil:
		l.release()
		// An overload returns when the whole fleet is released. Its line stays, so that a slow handshake is enough to restart
		// the turns, with pauses as long as before.
		if !l.turns.isOverloaded() {
			delete(p.lines, addr)
		}
	}
	return r
}
