package redisdial

import (
	"context"
	"maps"
	"sync"
)

// pacer keeps a fleet from overloading Redis with TLS handshakes. It is safe for concurrent use.
//
// A handshake takes milliseconds of Redis' only thread, even if the client has given up. After a hang or a failover, the
// handshakes that have piled up delay the new ones, which time out and are repeated too. With enough workers, Redis would never
// catch up. So after a dial has timed out, or the first command after a slow handshake (see queuedConn), the dials to that
// address have to pass a gate.
//
// The zero value is ready to use.
type pacer struct {
	mu    sync.Mutex
	gates map[string]*gate // by address
}

// wait returns nil when a handshake with addr may start.
func (p *pacer) wait(ctx context.Context, addr string, knock func() timing) error {
	p.mu.Lock()
	p.removeExpired()
	g := p.gates[addr]
	p.mu.Unlock()
	if g == nil {
		return nil
	}
	return g.pass(ctx, knock)
}

// noteTimeout puts a gate before addr, or extends the life of the one that is there.
func (p *pacer) noteTimeout(addr string, t timing) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.gateFor(addr).noteTimeout(t)
}

// noteStarvation puts a gate before addr that regards the server as overloaded (see queuedConn). It replaces a gate that
// quick knocks have opened.
func (p *pacer) noteStarvation(addr string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.gateFor(addr).hasSeenRecovery() {
		delete(p.gates, addr) // it has opened too early
	}
	p.gateFor(addr).noteStarvation()
}

// gateFor returns the gate before addr, and adds one if there is none. The caller holds mu.
func (p *pacer) gateFor(addr string) *gate {
	p.removeExpired()
	if p.gates == nil {
		p.gates = make(map[string]*gate)
	}
	if p.gates[addr] == nil {
		p.gates[addr] = newGate()
	}
	return p.gates[addr]
}

func (p *pacer) removeExpired() {
	maps.DeleteFunc(p.gates, func(_ string, g *gate) bool { return g.hasExpired() })
}
