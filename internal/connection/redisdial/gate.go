package redisdial

import (
	"context"
	"net"
	"os"
	"sync"
	"time"
)

const (
	// gateLife is how long a gate stays after the last timeout or knock that admitted no dial, or after it has opened.
	gateLife = 10 * time.Second
	// maxTurn is how long a knock without a response holds back the next one, which may reach another server through a proxy
	// or a DNS name.
	maxTurn = time.Second
)

// gate holds back the handshakes with one server until a knock shows that the server has time for them. A knock is a connection
// that costs the server almost nothing; see Dialer.knock. A gate is safe for concurrent use.
type gate struct {
	turn     chan struct{} // has an element during a knock, and during the pause after it
	admitted chan struct{} // a send lets one waiting dial pass
	opened   chan struct{} // closed when all dials pass, for the rest of the gate's life

	mu      sync.Mutex
	gauge   gauge
	isOpen  bool
	expires time.Time
	tcpErr  error // of the last dial or knock, if it did not get as far as TLS
}

func newGate() *gate {
	return &gate{turn: make(chan struct{}, 1), admitted: make(chan struct{}), opened: make(chan struct{}), gauge: newGauge()}
}

// pass returns nil when a handshake may start. A knock outlives the dial that starts it, because it may need more time than
// that dial has left.
func (g *gate) pass(ctx context.Context, knock func() timing) error {
	for {
		select {
		case <-g.opened: // has priority over a free turn
			return nil
		default:
		}
		select {
		case <-g.opened:
			return nil
		case <-g.admitted:
			return nil
		case <-ctx.Done():
			return g.explain(ctx.Err())
		case g.turn <- struct{}{}:
			go g.takeTurn(knock)
		}
	}
}

// explain returns the error of a dial whose context has ended at the gate. Like an error of TCP, it shows that nothing was sent.
func (g *gate) explain(ctxErr error) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if os.IsTimeout(ctxErr) && os.IsTimeout(g.tcpErr) {
		return g.tcpErr
	}
	return &net.OpError{Op: "dial", Net: "tcp", Err: ctxErr}
}

func (g *gate) takeTurn(knock func() timing) {
	end := time.AfterFunc(maxTurn, sync.OnceFunc(func() { <-g.turn }))
	v := g.judge(knock())
	for range v.dials {
		select {
		case g.admitted <- struct{}{}:
		default:
		}
	}
	end.Reset(v.pause)
}

// judge records a knock, and returns its verdict.
func (g *gate) judge(t timing) verdict {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.isOpen {
		return verdict{}
	}
	g.tcpErr = t.tcpErr()
	v := g.gauge.judge(t)
	if v.dials == 0 {
		g.expires = time.Now().Add(gateLife)
	}
	if v.opens {
		g.isOpen = true
		close(g.opened)
	}
	return v
}

// noteTimeout records a dial that has timed out. That keeps the gate from expiring, unless it is open.
func (g *gate) noteTimeout(t timing) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.isOpen {
		g.tcpErr, g.expires = t.tcpErr(), time.Now().Add(gateLife)
	}
}

// noteStarvation makes a gate regard its server as overloaded, unless the gate is open.
func (g *gate) noteStarvation() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.isOpen {
		g.tcpErr, g.expires = nil, time.Now().Add(gateLife)
		g.gauge.stalls, g.gauge.quickInARow = enoughStalls, 0
	}
}

// hasSeenRecovery reports whether quick knocks have opened the gate, and not the end of the hold.
func (g *gate) hasSeenRecovery() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.gauge.quickInARow >= enoughQuickKnocks
}

func (g *gate) hasExpired() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return time.Now().After(g.expires)
}
