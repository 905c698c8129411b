package redisdial

import (
	"math/rand/v2"
	"os"
	"slices"
	"time"
)

const (
	// maxLag is how long a quick knock may wait for the server. It has to be short, because all workers that knock within that
	// time start a handshake, and Redis 7.0 serves no open connection while new ones wait.
	maxLag = 20 * time.Millisecond
	// The pause after a slow knock is random, so that the workers do not return together. Its limit is between these two.
	minBackoff, maxBackoff = 100 * time.Millisecond, 2 * time.Second
	// After this many quick knocks in a row, the server has recovered. Each admits twice as many dials as the one before.
	enoughQuickKnocks = 7
	// After this many slow or unanswered knocks in a row, holding back the handshakes has not helped. The server may be slow for
	// another reason, or a firewall may drop the knocks.
	enoughBadKnocks = 32
)

// timing describes a handshake or a knock.
type timing struct {
	err       error
	roundTrip time.Duration // how long TCP took, for which the kernel responds even if Redis is busy
	handshake time.Duration // how long TLS took; 0 if it did not start
}

// verdict is what follows from a knock.
type verdict struct {
	dials int           // how many waiting dials may start a handshake
	pause time.Duration // the time until the next knock
	opens bool          // the gate is no longer of use
}

type knockKind int

const (
	unanswered knockKind = iota
	slow
	quick
)

// gauge estimates from knocks how many handshakes a server has time for. The zero value is ready to use.
type gauge struct {
	distance time.Duration    // the shortest round trip of TCP, since a busy client measures longer ones; 0 if it is unknown
	recent   [3]time.Duration // how long the last responses took
	kind     knockKind        // of the last knock
	inARow   int              // the number of knocks of that kind
	backoff  time.Duration
}

// judge records a knock, and returns its verdict.
func (g *gauge) judge(t timing) verdict {
	if t.handshake == 0 && !os.IsTimeout(t.err) {
		return verdict{dials: 1 << enoughQuickKnocks} // they will fail in the same way, and report why
	}
	if kind := g.classify(t); kind != g.kind {
		g.kind, g.inARow = kind, 0
	}
	g.inARow++
	switch {
	case g.kind == quick && g.inARow >= enoughQuickKnocks, g.inARow >= enoughBadKnocks:
		return verdict{opens: true}
	case g.kind == quick:
		g.backoff /= 2
		return verdict{dials: 1 << (g.inARow - 1)}
	case g.kind == unanswered, t.roundTrip+t.handshake > maxTurn: // its turn is over; a hang leaves several such knocks
		return verdict{}
	}
	g.backoff = min(max(2*g.backoff, minBackoff), maxBackoff)
	return verdict{pause: rand.N(g.backoff)}
}

// classify records the times of a knock, and returns its kind. A knock is quick if distance explains it. TCP shows the distance
// only as far as the next proxy. But distance is steady, whereas a queue grows and shrinks.
func (g *gauge) classify(t timing) knockKind {
	wasRepeated := t.roundTrip >= time.Second // TCP tries again after a second, as when Redis' backlog is full
	if t.handshake > 0 && !wasRepeated && (g.distance == 0 || t.roundTrip < g.distance) {
		g.distance = t.roundTrip
	}
	if os.IsTimeout(t.err) {
		return unanswered
	}
	g.recent = [...]time.Duration{t.handshake, g.recent[0], g.recent[1]}
	isSteady := slices.Max(g.recent[:])-slices.Min(g.recent[:]) <= maxLag
	if isSteady || t.handshake <= 2*g.distance+maxLag {
		return quick
	}
	return slow
}
