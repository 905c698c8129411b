package locking

import "time"

// A lock expires in Redis after its TTL, counted from the grant or the last renewal. The holder renews it every
// third of the TTL. LockTTL of worker.Options sets the TTL for the plugin, Options.TTL for a Manager, and WithTTL
// for one lease. With several masters, Options.Quarantine must be at least the longest TTL in use.
const (
	// DefaultTTL is the default of Options.TTL, and of the plugin's LockTTL.
	DefaultTTL = 30 * time.Second
	// MinTTL is the shortest accepted TTL.
	MinTTL = time.Second
	// MinRenewEvery is the shortest accepted interval of renewals.
	MinRenewEvery = 10 * time.Millisecond

	renewalsPerTTL = 3
)

// historyTTL is how long a master remembers a lock's last fencing token and last holder, from the grant or the last
// renewal. So Lease.Follows can tell after an outage of this length whether anybody else held the lock.
const historyTTL = time.Hour

// revokedTTL is how long a master rejects the late requests of a revoked lock token. A request that is even later holds the
// lock until its TTL is over.
const revokedTTL = 5 * time.Minute

// holdTTL is how long a master keeps a hold after its grant or its last check. It only removes holds that nobody
// wants any more: a waiter frees the hold of a closed workflow much sooner.
const holdTTL = 90 * 24 * time.Hour

// endedClaimTTL is how long a master remembers the release of a hold. A release that is repeated after that time
// reports the hold as lost.
const endedClaimTTL = 24 * time.Hour

// WithTTL sets the lease's TTL, in whole milliseconds and at least 1 s. A TTL other than
// [Options.TTL] is renewed every RenewEvery, or every third of the TTL if that is shorter. Defaults
// to Options.TTL.
func WithTTL(ttl time.Duration) Option {
	return func(r *request) { r.ttl = ttl.Truncate(time.Millisecond) }
}

// validFor returns how long a lease is valid after a request for the given TTL. The lease ends a little before its key
// expires in Redis, so that the holder knows before Redis grants the lock to someone else.
func validFor(ttl time.Duration) time.Duration { return ttl - drift(ttl) }

// drift is the part of a TTL that a holder does not use: Redis' clock may run faster than this
// machine's, and the holder needs a moment to notice the end.
func drift(ttl time.Duration) time.Duration { return ttl/50 + 10*time.Millisecond }

// ttlToRequest returns ttl, or less if the deadline of the lease comes sooner (WithDeadline). So the lock of a
// holder that hangs does not outlast the deadline by much.
func ttlToRequest(ttl, untilDeadline time.Duration) time.Duration {
	needed := (untilDeadline + drift(ttl)).Truncate(time.Millisecond)
	return max(min(ttl, needed), MinTTL)
}
