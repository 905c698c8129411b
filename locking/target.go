package locking

import (
	"fmt"
	"math"
	"math/rand/v2"

	"github.com/compozy/temporal-redis/internal/keys"
)

// WithPlaces makes the resource the name of a limit with n places, n >= 1. Acquire then takes any
// free place, so that at most n leases of the limit are valid at a time. Each place is a lock with
// fences of its own; see Lease.Place. A limit and a lock of the same name have nothing in common.
//
// Callers need not agree on n: one that gives 10 where others give 20 takes only places 1 to 10.
// Defaults to a lock.
func WithPlaces(n int) Option {
	return func(r *request) {
		if n < 1 {
			r.err = fmt.Errorf("%w: WithPlaces(%d); a limit needs at least 1 place", ErrInvalidOptions, n)
		}
		r.places = min(n, math.MaxInt32) // Lua counts further only with rounding
	}
}

// Again asks for exactly the lock or the place of a lost lease, and for the same owner. Pass
// lost.Resource() to Acquire. Lease.Follows then tells whether another holder had it in between.
func Again(lost *Lease) Option {
	return func(r *request) {
		if lost == nil || lost.resource != r.resource {
			r.err = fmt.Errorf("%w: Again needs a lease of the same resource; pass its Resource() to Acquire", ErrInvalidOptions)
			return
		}
		r.places, r.onlyPlace, r.owner = lost.places, lost.place, lost.owner
	}
}

// target is what an Acquire asks for: a lock, any place of a limit, or one place of a limit.
type target struct {
	resource  string
	places    int // of the limit; 0 for a lock
	onlyPlace int // see Again; 0 if any place will do, and for a lock
}

// anyPlace reports whether the target is any place of a limit.
func (t target) anyPlace() bool { return t.places > 0 && t.onlyPlace == 0 }

// guessPlace returns the place to request when none is known to be free, or 0 for a lock. It is random, so
// that processes seldom request the same one.
func (t target) guessPlace() int {
	if t.anyPlace() {
		return 1 + rand.N(t.places)
	}
	return t.onlyPlace
}

// lockKeys are the keys of one lock, or of one place of a limit. They share a hash slot.
type lockKeys struct {
	lock  string // string: a token and a holder; expires after the TTL
	fence string // sorted set: the counter
	grant string // string: copy of the last lock
	queue string // sorted set: wake-ups that no waiter has taken yet; one for all places of a limit

	// Only places have these.
	place       int
	placePrefix string // the key of each place is this and its number
	reserved    string // string: up to which number a waiter has reserved the places, and its name
}

// keysOf returns the keys of a place of a limit, or of a lock if place is 0.
func keysOf(space keys.Space, resource string, place int) lockKeys {
	if place == 0 {
		return lockKeys{
			lock:  space.Lock(resource),
			fence: space.Fence(resource),
			grant: space.LockGrant(resource),
			queue: space.LockQueue(resource),
		}
	}
	return lockKeys{
		lock:        space.Place(resource, place),
		fence:       space.PlaceFence(resource, place),
		grant:       space.PlaceGrant(resource, place),
		queue:       space.LimitQueue(resource),
		place:       place,
		placePrefix: space.PlacePrefix(resource),
		reserved:    space.LimitReserved(resource),
	}
}
