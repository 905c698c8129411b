package faultproxy

import (
	"net"
	"time"
)

// link is a connection through the proxy.
type link struct {
	client, server net.Conn

	// Proxy.mu guards these.
	swallow  Direction
	loseNext bool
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
	l := &link{client: client}
	if !p.connect(l) {
		l.abort()
		return
	}
	p.running.Go(func() { p.forward(l, l.client, l.server, ToServer) })
	p.forward(l, l.server, l.client, ToClient)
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
		what, delay := p.decide(l, way)
		p.sleep(delay)
		switch what {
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
	reset // the connection
)

// decide returns what to do with a piece of data, and how long to wait first.
func (p *Proxy) decide(l *link, way Direction) (action, time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case (p.faults.swallow|l.swallow)&way != 0:
		p.counts.Swallowed++
		return discard, 0
	case way == ToClient && l.loseNext:
		p.counts.RepliesLost++
		return reset, p.faults.delay
	case way == ToServer && p.faults.resetCommands:
		return reset, p.faults.delay
	}
	return deliver, p.faults.delay
}

// abort resets both connections, so that a reader gets an error and not EOF.
func (l *link) abort() {
	for _, conn := range []net.Conn{l.client, l.server} {
		if tcp, ok := conn.(*net.TCPConn); ok {
			_ = tcp.SetLinger(0)
		}
	}
	l.close()
}

// close closes both connections normally: delivered data arrives.
func (l *link) close() {
	_ = l.client.Close()
	if l.server != nil {
		_ = l.server.Close()
	}
}
