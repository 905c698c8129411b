package locking

import "github.com/compozy/temporal-redis/internal/keys"

// lockKeys are the keys of one lock, or of one permit of a limit. They share a hash slot.
type lockKeys struct {
	lock    string // string: a token and a holder; expires after the TTL
	fence   string // sorted set: the fencing token counter
	grant   string // string: a copy of the most recently granted lock, and the fencing token that was issued for it
	queue   string // sorted set: wake-ups that no waiter has taken yet; one for all permits of a limit
	waiters string // string: the waiter lists; one key for all permits of a limit

	// The remaining fields are set only for a permit.
	permit       int
	permitPrefix string // the key of a permit is this prefix followed by its number
	reserved     string // string: the highest permit number that a waiter has reserved, and the waiter's name
}

// spaceOf returns the key space of task queue limits if taskQueue is set, and otherwise the key space of locks
// and named limits.
func spaceOf(space keys.Space, taskQueue bool) keys.Space {
	if taskQueue {
		return space.TaskQueues()
	}
	return space
}

// keysOf returns the keys of a permit of a limit, or of a lock for noPermit.
func keysOf(space keys.Space, resource string, permit int) lockKeys {
	if permit == noPermit {
		return lockKeys{
			lock:    space.Lock(resource),
			fence:   space.Fence(resource),
			grant:   space.LockGrant(resource),
			queue:   space.LockQueue(resource),
			waiters: space.LockWaiters(resource),
		}
	}
	return lockKeys{
		lock:         space.Place(resource, permit),
		fence:        space.PlaceFence(resource, permit),
		grant:        space.PlaceGrant(resource, permit),
		queue:        space.LimitQueue(resource),
		waiters:      space.LimitWaiters(resource),
		permit:       permit,
		permitPrefix: space.PlacePrefix(resource),
		reserved:     space.LimitReserved(resource),
	}
}
