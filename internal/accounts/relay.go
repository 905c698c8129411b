package accounts

import (
	"sync"
	"time"

	"github.com/compozy/temporal-redis/internal/accounts/pace"
)

const (
	// vacantFor is how long after a success another request can take its place.
	vacantFor = 250 * time.Millisecond
	// mostDoubt is that from which there are no successors.
	mostDoubt = 0.2
	// The outcome of a successor has this weight in a relay's doubt. Other successes slowly wear the doubt off.
	successorWeight, otherWeight = 0.05, 0.001
)

// relay lets a request take the place of one that has just succeeded, without waiting for the gap. That keeps a limit
// on concurrent requests in use, and a rate that is too low cannot stop callers whose requests succeed. An API that
// wants evenly spaced requests rejects such successors, and then gets few of them.
//
// Each process has its own. The zero value is ready to use, and safe for concurrent use.
type relay struct {
	mu      sync.Mutex
	vacant  int
	freedAt time.Time
	doubt   float64 // about the share of the last successors that were rejected
}

// free notes a success.
func (r *relay) free(wasSuccessor bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if wasSuccessor {
		r.doubt *= 1 - successorWeight
	} else {
		r.doubt *= 1 - otherWeight
	}
	if time.Since(r.freedAt) > vacantFor {
		r.vacant = 0
	}
	if r.doubt < mostDoubt {
		r.vacant, r.freedAt = min(r.vacant+1, pace.MaxIntervalsAhead), time.Now()
	}
}

// claim reports whether a place was vacant, and takes it.
func (r *relay) claim() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.vacant == 0 || time.Since(r.freedAt) > vacantFor {
		return false
	}
	r.vacant--
	return true
}

// noteRejected notes the rejection of a successor.
func (r *relay) noteRejected() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.doubt += successorWeight * (1 - r.doubt)
}
