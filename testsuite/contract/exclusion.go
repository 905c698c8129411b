package contract

import (
	"fmt"
	"sync"
)

// Exclusion checks that only one holder at a time is in a critical section, and that fencing tokens
// increase. The zero value is ready to use. It is safe for concurrent use.
type Exclusion struct {
	mu     sync.Mutex
	inside int // holders in the critical section
	visits int
	fence  uint64 // the highest fencing token so far
	err    error
}

// Enter records that a holder with the given fencing token enters its critical section.
func (e *Exclusion) Enter(fence uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.visits++
	e.inside++
	switch {
	case e.err != nil: // keep the first error
	case e.inside > 1:
		e.err = fmt.Errorf("visit %d, with fencing token %d: %d holders at the same time", e.visits, fence, e.inside)
	case fence <= e.fence:
		e.err = fmt.Errorf("visit %d: fencing token %d after token %d", e.visits, fence, e.fence)
	}
	e.fence = max(e.fence, fence)
}

// Leave records the end of the critical section that Enter started.
func (e *Exclusion) Leave() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.inside--
}

// Visits returns the number of Enter calls.
func (e *Exclusion) Visits() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.visits
}

// Err returns the first error, or nil.
func (e *Exclusion) Err() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.err
}
