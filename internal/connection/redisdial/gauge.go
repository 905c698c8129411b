package redisdial

import (
	"math/rand/v2"
	"os"
	"slices"
	"time"
)

const (
	// maxLag is how long a quick knock may take. It is lenient, because holding back handshakes does not help a server that is
	// busy with commands.
	maxLag = 500 * time.Millisecond
	// A server counts as overloaded after this many stalls: knocks that it has left waiting for over maxLag, although it had
	// responded before they began. One stall may be a slow command. With a longer time for a stall, a fleet would keep the queue
	// near maxLag forever. A starvation (see queuedConn) counts as this many stalls.
	enoughStalls = 2
	// maxLagInOverload replaces maxLag. It has to be short, because all workers that knock within that time start a handshake,
	// and Redis 7.0 serves no open connection while new ones wait.
	maxLagInOverload = 20 * time.Millisecond
	// The pause after a slow knock is random, so that the workers do not return together. Its limit is between these two.
	minBackoff, maxBackoff = 100 * time.Millisecond, 2 * time.Second
	// After this many quick knocks in a row, the server has recovered. Each admits twice as many dials as the one before.
	enoughQuickKnocks = 7
	// A gate opens anyway after a random time between these two, because the server may be slow for another reason, or a firewall
	// may drop the knocks. The first response restarts that time.
	minHold, maxHold = 30 * time.Second, time.Minute
)

// timing describes a handshake or a knock.
type timing struct {
	err       error
	began     time.Time
	handshake time.Duration // how long TLS took; 0 if it did not start
}

// tcpErr returns the error if TLS did not start, and otherwise nil.
func (t timing) tcpErr() error {
	if t.handshake > 0 {
		return nil
	}
	return t.err
}

// verdict is what follows from a knock.
type verdict struct {
	dials int           // how many waiting dials may start a handshake
	pause time.Duration // the time until the next knock
	opens bool          // the gate is no longer of use
}

// gauge estimates from knocks how many handshakes a server has time for.
type gauge struct {
	holdUntil   time.Time
	respondedAt time.Time // when the server first responded to a knock; zero until then
	stalls      int
	stalledAt   time.Time        // when the last stall ended
	recent      [3]time.Duration // how long the last responses took
	quickInARow int
	backoff     time.Duration
}

func newGauge() gauge { return gauge{holdUntil: endOfHold()} }

func endOfHold() time.Time { return time.Now().Add(minHold + rand.N(maxHold-minHold)) }

// judge records a knock that has just ended, and returns its verdict.
func (g *gauge) judge(t timing) verdict {
	isAnswered := !os.IsTimeout(t.err)
	if isAnswered && t.tcpErr() != nil {
		return verdict{dials: 1 << enoughQuickKnocks} // TCP has failed, and they will report why
	}
	g.record(t, isAnswered)
	switch {
	case g.quickInARow >= enoughQuickKnocks, time.Now().After(g.holdUntil):
		return verdict{opens: true}
	case g.quickInARow > 0:
		g.backoff /= 2
		return verdict{dials: 1 << (g.quickInARow - 1)}
	case !isAnswered, time.Since(t.began) > maxTurn: // its turn is over; a hang leaves several such knocks
		return verdict{}
	}
	g.backoff = min(max(2*g.backoff, minBackoff), maxBackoff)
	return verdict{pause: rand.N(g.backoff)}
}

func (g *gauge) record(t timing, isAnswered bool) {
	// A hang delays only the knocks that began before its end.
	if !g.respondedAt.IsZero() && !t.began.Before(g.respondedAt) && (!isAnswered || t.handshake > maxLag) {
		// Knocks that a slow command has delayed end together, unless they time out. In a queue, they end one after another.
		if time.Since(g.stalledAt) > maxLagInOverload {
			g.stalls++
		}
		g.stalledAt = time.Now()
	}
	if isAnswered {
		g.recent = [...]time.Duration{t.handshake, g.recent[0], g.recent[1]}
		if g.respondedAt.IsZero() {
			g.respondedAt, g.holdUntil = time.Now(), endOfHold()
		}
	}
	if isAnswered && g.isLastQuick() {
		g.quickInARow++
	} else {
		g.quickInARow = 0
	}
}

// isLastQuick reports whether the last response was quick, apart from the distance. Distance is steady, whereas a queue grows
// and shrinks.
func (g *gauge) isLastQuick() bool {
	limit := maxLag
	if g.stalls >= enoughStalls {
		limit = maxLagInOverload
	}
	return g.recent[0] <= limit || slices.Max(g.recent[:])-slices.Min(g.recent[:]) <= maxLagInOverload
}
