//go:build integration

package lossy

import (
	"slices"
	"sync"
	"sync/atomic"
)

// holder is a lease or a hold.
type holder interface {
	Place() int
	Fence() uint64
	Err() error // nil while it is valid
}

// resource is what a lock or limit protects. It checks that there are never too many valid holders, that no permit has two,
// and that fencing tokens rise.
type resource struct {
	*trial
	name     string
	capacity int
	grants   *atomic.Int64

	mu    sync.Mutex
	valid []holder
	last  map[int]holder // by permit
}

// enter records a new holder, and returns the one before it, or nil. It ignores a holder whose validity is already over,
// because that one may arrive here after its successor.
func (r *resource) enter(h holder) (predecessor holder) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if h.Err() != nil {
		return nil
	}
	r.grants.Add(1)
	r.valid = slices.DeleteFunc(append(r.valid, h), func(other holder) bool { return other.Err() != nil })
	if len(r.valid) > r.capacity {
		r.Errorf("%s: got %d holders; want at most %d", r.name, len(r.valid), r.capacity)
	}

	predecessor = r.last[h.Place()]
	switch {
	case predecessor == nil:
	case predecessor.Err() == nil:
		r.Errorf("%s: permit %d has two holders", r.name, h.Place())
	case h.Fence() <= predecessor.Fence():
		r.Errorf("%s: got the fencing token %d after %d", r.name, h.Fence(), predecessor.Fence())
	}
	r.last[h.Place()] = h
	return predecessor
}
