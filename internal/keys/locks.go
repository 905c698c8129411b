package keys

import (
	"strconv"
	"strings"
)

// Lock is the key of a resource's lease. It shares its slot with Fence, LockGrant and
// LockQueue.
func (s Space) Lock(resource string) string { return s.tagged("lock", resource) }

// LockPattern matches all keys of Lock, for SCAN.
func (s Space) LockPattern() string { return s.prefix + "lock:{*}" }

// LockResource is the inverse of Lock. It returns false for other keys.
func (s Space) LockResource(key string) (string, bool) {
	return idIn(key, s.prefix+"lock:{", "}")
}

// Fence is the key of a resource's fencing token counter.
func (s Space) Fence(resource string) string { return s.tagged("fence", resource) }

// LockGrant is the key of a copy of the last lease.
func (s Space) LockGrant(resource string) string { return s.tagged("lockgrant", resource) }

// LockQueue is the key of a resource's queue of waiters.
func (s Space) LockQueue(resource string) string { return s.tagged("lockq", resource) }

// Place is the key of the lease of one permit of a limit ("Place" means permit, as in package locking). All keys of
// a limit share a slot.
func (s Space) Place(limit string, place int) string {
	return s.PlacePrefix(limit) + strconv.Itoa(place)
}

// PlacePrefix is Place without the number at its end.
func (s Space) PlacePrefix(limit string) string { return s.tagged("limit", limit) + ":" }

// PlacePattern matches all keys of Place, for SCAN.
func (s Space) PlacePattern() string { return s.prefix + "limit:{*}:*" }

// PlaceOf is the inverse of Place. It returns false for other keys.
func (s Space) PlaceOf(key string) (limit string, place int, ok bool) {
	number := key[strings.LastIndexByte(key, ':')+1:]
	place, err := strconv.Atoi(number)
	if err != nil || place < 1 {
		return "", 0, false
	}
	limit, ok = idIn(key, s.prefix+"limit:{", "}:"+strconv.Itoa(place))
	return limit, place, ok
}

// PlaceFence is the key of a permit's fencing token counter.
func (s Space) PlaceFence(limit string, place int) string {
	return s.tagged("limitfence", limit) + ":" + strconv.Itoa(place)
}

// PlaceGrant is the key of a copy of a permit's last lease.
func (s Space) PlaceGrant(limit string, place int) string {
	return s.tagged("limitgrant", limit) + ":" + strconv.Itoa(place)
}

// LimitQueue is the key of a limit's queue of waiters.
func (s Space) LimitQueue(limit string) string { return s.tagged("limitq", limit) }

// LimitReserved is the key that reserves the permits of a limit for its waiters.
func (s Space) LimitReserved(limit string) string { return s.tagged("limitwait", limit) }
