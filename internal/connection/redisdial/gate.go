package redisdial

import (
	"context"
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
}

func newGate() *gate {
	return &gate{turn: make(chan struct{}, 1), admitted: make(chan struct{}), opened: make(chan struct{})}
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
			return ctx.Err()
		case g.turn <- struct{}{}:
			go g.takeTurn(knock)
		}
	}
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

// extend keeps a gate that is not open from expiring.
func (g *gate) extend() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.isOpen {
		g.expires = time.Now().Add(gateLife)
	}
}

func (g *gate) hasExpired() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return time.Now().After(g.expires)
}
