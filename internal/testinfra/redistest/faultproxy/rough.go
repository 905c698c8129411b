package faultproxy

import (
	"math"
	"math/rand/v2"
	"net"
	"time"
)

// Roughness describes a network in which requests overtake each other.
type Roughness struct {
	// MaxDelay is the longest delay of a request. Most delays are much shorter.
	MaxDelay time.Duration
	// LateShare is the share of requests that reach the server only after the client's connection was reset, and so
	// often after their retry. RepeatShare is the share of those that reach it both before and after the reset.
	LateShare, RepeatShare float64
	// MaxLateness is the longest time from the reset until the request arrives.
	MaxLateness time.Duration
}

// Roughen delays, reorders and repeats requests at random, until Heal. It can be combined with BreakAtRandom.
func (p *Proxy) Roughen(r Roughness, seed uint64) {
	p.change(func() {
		p.faults.roughness = r
		p.faults.random = rand.New(rand.NewPCG(seed, 0))
	})
}

// HasLateRequests reports whether the server has yet to execute a request that Roughen has held back.
func (p *Proxy) HasLateRequests() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.onTheirWay > 0
}

// decideRoughly returns what Roughen does with a piece of data. The caller holds the mutex.
func (p *Proxy) decideRoughly(l *link, way Direction) decision {
	r, random := p.faults.roughness, p.faults.random
	if way == ToClient {
		return decision{action: deliver}
	}
	d := decision{action: deliver, delay: time.Duration(math.Pow(random.Float64(), 3) * float64(r.MaxDelay))}
	if random.Float64() >= r.LateShare {
		return d
	}
	d.action = late
	if random.Float64() < r.RepeatShare {
		d.action = repeat
	}
	d.lateness = time.Duration(random.Float64() * float64(r.MaxLateness))
	l.isClientGone = true
	p.counts.Late++
	p.onTheirWay++
	return d
}

// deliverLate resets the client's connection, and then delivers its request. It uses the link's connection to the server,
// which has the client's login, database and watched keys.
func (p *Proxy) deliverLate(l *link, request []byte, d decision) {
	defer p.change(func() { p.onTheirWay-- })
	if d.action == repeat {
		_, _ = l.server.Write(request)
	}
	resetConn(l.client)
	p.sleep(d.lateness)
	_, _ = l.server.Write(request)
	if tcp, ok := l.server.(*net.TCPConn); ok {
		_ = tcp.CloseWrite()
	}
	<-l.closedByServer
}
