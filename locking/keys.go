package locking

import "github.com/compozy/temporal-redis/internal/keys"

// lockKeys are the keys of one lock, or of one permit of a limit. They share a hash slot.
type lockKeys struct {
	lock  string // string: a token and a holder; expires after the TTL
	fence string // sorted set: the counter
	grant string // string: copy of the last lock
	queue string // sorted set: wake-ups that no waiter has taken yet; one for all places of a limit

	// Only permits have these.
	place       int
	placePrefix string // the key of a permit is this prefix followed by its number
	reserved    string // string: the highest permit number that a waiter has reserved, and the waiter's name
}

// spaceOf returns the key space of task queue limits if taskQueue is set, and otherwise that of locks and named
// limits.
func spaceOf(space keys.Space, taskQueue bool) keys.Space {
	if taskQueue {
		return space.TaskQueues()
	}
	return space
}

// keysOf returns the keys of a permit of a limit, or of a lock for noPlace.
func keysOf(space keys.Space, resource string, place int) lockKeys {
	if place == noPlace {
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
