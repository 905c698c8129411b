// Package faultproxy is a TCP proxy that simulates network faults between a client and a server. It
// delays data, drops it in one or both directions, resets connections, redirects them to another
// server, cuts pipelines, loses replies to commands that the server has executed, and delivers requests after
// their sender has given up. Heal ends all faults.
//
//	proxy := faultproxy.Start(t, server.Addr())
//	proxy.LoseReplies() // of the next command on each open connection
//
// TLS works through the proxy, which does not decrypt it. Clients of a Cluster or of Sentinel
// bypass the proxy, since they get the servers' own addresses.
package faultproxy

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/internal/testinfra/loopback"
)

// Direction is a direction of data.
type Direction int

const (
	// ToServer is the direction of commands.
	ToServer Direction = 1 << iota
	// ToClient is the direction of replies.
	ToClient
	// Both means both directions.
	Both = ToServer | ToClient
)

// Counts holds the number of faults of each kind that a proxy has caused so far.
type Counts struct {
	Refused     int // client connections that the proxy could not connect to the target
	RepliesLost int // replies that LoseReplies or BreakAtRandom lost with their connection
	RequestsCut int // requests of which BreakAtRandom delivered only the beginning
	Swallowed   int // pieces of data that BlackHole dropped
	Late        int // requests that Roughen delivered after their connection was reset
}

// Proxy is a listener on a loopback port. Its methods are safe for concurrent use and take effect immediately, but
// data in transit may still arrive.
type Proxy struct {
	port     int
	listener net.Listener
	running  sync.WaitGroup
	ctx      context.Context // canceled when the proxy stops
	end      context.CancelFunc

	mu         sync.Mutex // guards the fields below
	target     string
	links      map[*link]struct{}
	faults     faults
	counts     Counts
	onTheirWay int // late requests that the server has yet to execute
}

// faults holds the faults that are currently enabled for all connections.
type faults struct {
	delay         time.Duration
	swallow       Direction
	resetCommands bool
	breakShare    float64
	roughness     Roughness
	random        *rand.Rand // nil without BreakAtRandom and Roughen
}

// Start runs a proxy to the server at target, a host:port, for the test.
func Start(tb testing.TB, target string) *Proxy {
	tb.Helper()
	p := &Proxy{target: target, links: map[*link]struct{}{}}
	p.ctx, p.end = context.WithCancel(context.Background())
	port, err := loopback.Listen(func(port int) (err error) {
		p.listener, err = (&net.ListenConfig{}).Listen(p.ctx, "tcp", loopback.Address(port))
		return err
	})
	if err != nil {
		tb.Fatal(fmt.Errorf("faultproxy: listen: %w", err))
	}
	p.port = port
	p.running.Go(p.accept)
	tb.Cleanup(func() {
		p.end()
		_ = p.listener.Close()
		p.Reset()
		p.running.Wait()
		loopback.Release(port)
	})
	return p
}

// Addr returns the host:port that clients dial.
func (p *Proxy) Addr() string { return loopback.Address(p.port) }

// Counts returns the current fault counts.
func (p *Proxy) Counts() Counts {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.counts
}

// Delay delays every piece of data until Heal.
func (p *Proxy) Delay(d time.Duration) { p.change(func() { p.faults.delay = d }) }

// BlackHole drops all data in a direction until Heal. Connections stay open, and new ones are
// accepted. Dropped data never arrives.
func (p *Proxy) BlackHole(d Direction) { p.change(func() { p.faults.swallow |= d }) }

// BlackHolePresent is BlackHole for the open connections only. New ones work.
func (p *Proxy) BlackHolePresent(d Direction) { p.each(func(l *link) { l.swallow |= d }) }

// LoseReplies resets each open connection when its next reply arrives: the server has executed
// the command, and the client does not learn it. New connections work.
func (p *Proxy) LoseReplies() { p.each(func(l *link) { l.loseNext = true }) }

// BreakAtRandom makes each request and reply break its connection with the probability share, until Heal. An affected
// reply is lost. An affected request is cut at a random byte, so the server may execute half of a pipeline.
func (p *Proxy) BreakAtRandom(share float64, seed uint64) {
	p.change(func() {
		p.faults.breakShare = share
		p.faults.random = rand.New(rand.NewPCG(seed, 0))
	})
}

// ResetCommands makes the proxy reset any connection, open or new, that sends a command. It lasts until Heal.
func (p *Proxy) ResetCommands() { p.change(func() { p.faults.resetCommands = true }) }

// Reset resets all open connections.
func (p *Proxy) Reset() { p.each((*link).abort) }

// Redirect connects new clients to another target, like a DNS name after a failover, and resets open connections.
func (p *Proxy) Redirect(target string) {
	p.change(func() { p.target = target })
	p.Reset()
}

// Heal ends all faults; closed connections stay closed.
func (p *Proxy) Heal() {
	p.change(func() { p.faults = faults{} })
	p.each(func(l *link) {
		l.swallow = 0
		l.loseNext = false
	})
}

func (p *Proxy) change(do func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	do()
}

func (p *Proxy) each(do func(*link)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for l := range p.links {
		do(l)
	}
}

// link is a connection through the proxy.
type link struct {
	client, server net.Conn

	// Proxy.mu guards these.
	swallow      Direction
	loseNext     bool
	isClientGone bool // only a late request keeps the connection to the server open

	closedByServer chan struct{}
}

func (p *Proxy) accept() {
	for p.ctx.Err() == nil {
		if client, err := p.listener.Accept(); err == nil {
			p.running.Go(func() { p.serve(client) })
		}
	}
}

// serve forwards a connection in both directions until it ends.
func (p *Proxy) serve(client net.Conn) {
	l := &link{client: client, closedByServer: make(chan struct{})}
	if !p.connect(l) {
		l.abort()
		return
	}
	p.running.Go(func() { p.forward(l, l.client, l.server, ToServer) })
	p.forward(l, l.server, l.client, ToClient)
	close(l.closedByServer)
	p.change(func() { delete(p.links, l) })
}

// connect connects a link to the target. It rejects the link if Redirect has replaced the target meanwhile, since
// Redirect could not reset it.
func (p *Proxy) connect(l *link) (ok bool) {
	p.mu.Lock()
	target := p.target
	p.mu.Unlock()
	var err error
	l.server, err = new(net.Dialer).DialContext(p.ctx, "tcp", target)

	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil || p.target != target || p.ctx.Err() != nil {
		p.counts.Refused++
		return false
	}
	p.links[l] = struct{}{}
	return true
}

// forward copies data from one side to the other until either closes.
func (p *Proxy) forward(l *link, from, to net.Conn, way Direction) {
	defer l.close()
	buffer := make([]byte, 64<<10)
	for {
		n, err := from.Read(buffer) // TCP returns either data or an error
		if err != nil {
			return
		}
		d := p.decide(l, way, n)
		p.sleep(d.delay)
		switch d.action {
		case cut:
			l.endWith(buffer[:d.keptBytes])
			return
		case late, repeat:
			p.deliverLate(l, buffer[:n], d)
			return
		case reset:
			l.abort()
			return
		case deliver:
			if _, err := to.Write(buffer[:n]); err != nil {
				return
			}
		case discard:
		}
	}
}

func (p *Proxy) sleep(d time.Duration) {
	if d <= 0 {
		return
	}
	select {
	case <-time.After(d):
	case <-p.ctx.Done():
	}
}

// action is what the proxy does with a piece of data.
type action int

const (
	deliver action = iota
	discard
	reset  // reset the connection
	cut    // deliver the beginning, and close the connection
	late   // reset the client's connection, and deliver the request afterward
	repeat // the same, but also deliver the request immediately
)

// decision is an action with its parameters.
type decision struct {
	action    action
	delay     time.Duration // how long to wait before the action
	keptBytes int           // how many bytes to deliver if the action is cut
	lateness  time.Duration // how long after the reset the request arrives, if the action is late or repeat
}

// decide returns what to do with a piece of data.
func (p *Proxy) decide(l *link, way Direction, bytes int) decision {
	p.mu.Lock()
	defer p.mu.Unlock()
	breaks := p.faults.random != nil && p.faults.random.Float64() < p.faults.breakShare
	switch {
	case l.isClientGone:
		return decision{action: discard}
	case (p.faults.swallow|l.swallow)&way != 0:
		p.counts.Swallowed++
		return decision{action: discard}
	case way == ToClient && (l.loseNext || breaks):
		p.counts.RepliesLost++
		return decision{action: reset, delay: p.faults.delay}
	case way == ToServer && p.faults.resetCommands:
		return decision{action: reset, delay: p.faults.delay}
	case breaks:
		p.counts.RequestsCut++
		return decision{action: cut, delay: p.faults.delay, keptBytes: p.faults.random.IntN(bytes)}
	case p.faults.roughness != Roughness{}:
		return p.decideRoughly(l, way)
	}
	return decision{action: deliver, delay: p.faults.delay}
}

// endWith sends the last data to the server, and waits until the link is closed. The server closes its side only after
// it has executed that data, so the client's retry cannot overtake it.
func (l *link) endWith(data []byte) {
	_, _ = l.server.Write(data)
	if tcp, ok := l.server.(*net.TCPConn); ok {
		_ = tcp.CloseWrite()
	}
	_, _ = io.Copy(io.Discard, l.client)
}

// abort resets both connections, so that a reader gets an error and not EOF.
func (l *link) abort() {
	resetConn(l.client)
	resetConn(l.server)
}

// resetConn resets a connection, unless it is nil.
func resetConn(conn net.Conn) {
	if tcp, ok := conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0)
		_ = tcp.Close()
	}
}

// close closes both connections without a reset, so data that was already written still arrives.
func (l *link) close() {
	_ = l.client.Close()
	if l.server != nil {
		_ = l.server.Close()
	}
}
