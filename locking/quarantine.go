package locking

import (
	"sync"
	"time"
)

// quarantine decides how long a master grants no locks after a restart; see Options.Quarantine.
type quarantine struct {
	afterAnyStart time.Duration
	// afterSeenLoss applies if this process has known an earlier Redis process at the same address, and one of the two has no
	// append-only file.
	afterSeenLoss time.Duration

	mu   sync.Mutex
	seen map[string]*process // the last process at each address; a Cluster has several
}

// newQuarantine returns the quarantine of one of so many masters. opts must have their defaults.
func newQuarantine(opts Options, masters int) *quarantine {
	q := &quarantine{afterAnyStart: opts.quarantine(masters), seen: make(map[string]*process)}
	if opts.Quarantine == 0 && masters == 1 {
		q.afterSeenLoss = opts.RenewEvery + opTimeout // a holder that reaches Redis learns of its loss at its next renewal
	}
	return q
}

// isOff reports whether no restart leads to a quarantine.
func (q *quarantine) isOff() bool { return q.afterAnyStart == 0 && q.afterSeenLoss == 0 }

// impose sets p.quarantine, for a process that has just responded at addr.
func (q *quarantine) impose(addr string, p *process) {
	q.mu.Lock()
	defer q.mu.Unlock()
	last, isKnown := q.seen[addr]
	switch {
	case isKnown && last.runID == p.runID:
		p.quarantine = last.quarantine
	case isKnown && (!last.isAppendOnly || !p.isAppendOnly):
		p.quarantine = max(q.afterAnyStart, q.afterSeenLoss)
	default:
		p.quarantine = q.afterAnyStart
	}
	q.seen[addr] = p
}
