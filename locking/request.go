package locking

import (
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/compozy/temporal-redis/internal/keys"
)

// forever caps waits and leases. Longer values mean "no limit", and would overflow the times in Redis and Go.
const forever = 10 * 365 * 24 * time.Hour

// Option configures one Acquire.
type Option func(*request)

// WithPlaces makes the resource the name of a limit with n permits, n >= 1. Acquire then takes any free permit, so
// that at most n leases of the limit are valid at a time. Each permit is a lock with its own fencing tokens; see
// [Lease.Place]. A limit and a lock with the same name are unrelated.
//
// Callers need not agree on n: one that passes 10 while others pass 20 takes only permits 1 to 10. Defaults to a
// lock.
func WithPlaces(n int) Option {
	return func(r *request) {
		if n < 1 {
			r.err = fmt.Errorf("%w: WithPlaces(%d); a limit needs at least 1 permit", ErrInvalidOptions, n)
		}
		r.permits = min(n, math.MaxInt32) // higher numbers would be rounded in Lua
	}
}

// WithHighestPlace is for a limit whose number of permits changes while leases are held. Others may hold permits
// numbered up to highest, and Acquire counts them: it grants a permit only while fewer than the n of [WithPlaces] are
// taken. If highest is above n, each request reads that many keys, up to 10,000. Defaults to not counting.
//
// Programs do not need it: the plugin calls it for limits that an operator can lower.
func WithHighestPlace(highest int) Option {
	return func(r *request) {
		if highest < 1 {
			r.err = fmt.Errorf("%w: WithHighestPlace(%d); permits are numbered from 1", ErrInvalidOptions, highest)
		}
		r.highest = min(highest, maxCountedPermits)
	}
}

// maxCountedPermits limits how long a request with WithHighestPlace blocks Redis.
const maxCountedPermits = 10_000

// ForTaskQueue makes the resource the name of a task queue, whose limit is unrelated to a lock or limit of the same
// name. It requires [WithPlaces]. The worker's plugin uses it for queue limits. Waiting is their normal state, so
// these leases are left out of the metrics and spans of locks.
//
// Programs do not need it: set worker.Options.QueueLimits instead.
func ForTaskQueue() Option {
	return func(r *request) { r.taskQueue = true }
}

// Again requests the same lock or permit as a lost lease, for the same owner. Pass lost.Resource() to Acquire.
// [Lease.Follows] then reports whether nobody else held it in between.
func Again(lost *Lease) Option {
	return func(r *request) {
		if lost == nil || lost.resource != r.resource {
			r.err = fmt.Errorf("%w: Again needs a lease of the same resource; pass its Resource() to Acquire", ErrInvalidOptions)
			return
		}
		r.permits = lost.permits
		r.highest = lost.highest
		r.taskQueue = lost.taskQueue
		r.onlyPermit = lost.permit
		r.owner = lost.owner
	}
}

// WithWait sets how long Acquire waits for a held resource; 0 means one attempt. Defaults to
// [Options.Wait].
func WithWait(wait time.Duration) Option {
	return func(r *request) { r.wait, r.hasDefaultWait = min(wait, forever), false }
}

// Waiting describes an Acquire that waits.
type Waiting struct {
	Elapsed   time.Duration // the time since Acquire was called
	Remaining time.Duration // the time until Acquire gives up

	Resource string // the name of the lock or the limit
	Places   int    // the limit's number of permits (see WithPlaces); 0 for a lock

	// Owner is on whose behalf the lock is held (see WithOwner), and Since is when the holder acquired it, by its
	// own clock. For a limit, they describe whoever has held a permit longest. Each is zero if unknown.
	Owner Owner
	Since time.Time

	// GrantsIn is above 0 if Acquire waits because masters have restarted: it is the time until enough of
	// them grant locks again. See Options.Quarantine.
	GrantsIn time.Duration
}

// WithWaitCallback calls fn when the wait for a held resource starts, and then about once a second. fn runs on the
// goroutine of Acquire and delays it, so it must be short, such as sending a heartbeat. Defaults to no callback.
func WithWaitCallback(fn func(Waiting)) Option {
	return func(r *request) { r.onWait = fn }
}

// WithDeadline ends the lease at t, with a cause that wraps [ErrLost]. The wait ends at t, too. Defaults to no
// deadline.
func WithDeadline(t time.Time) Option {
	return func(r *request) { r.deadline = t }
}

// request has the arguments of one Acquire.
type request struct {
	target
	owner    Owner
	ttl      time.Duration
	wait     time.Duration
	onWait   func(Waiting)
	deadline time.Time // see WithDeadline; zero if there is no deadline
	err      error     // set by an option that got an invalid argument

	hasDefaultWait bool // the program has set no wait; see acquisition.outwaitQuarantine
}

// noPermit is the permit number of a plain lock. The permits of a limit are numbered from 1.
const noPermit = 0

// target is what an Acquire asks for: a lock, any permit of a limit, or one specific permit of a limit.
type target struct {
	resource   string
	permits    int  // the size of the limit; 0 for a lock
	onlyPermit int  // the specific permit that Again asks for; noPermit for a lock, or if any permit will do
	highest    int  // see WithHighestPlace; 0 without it
	taskQueue  bool // see ForTaskQueue
}

// anyPermit reports whether the target is any permit of a limit.
func (t target) anyPermit() bool { return t.permits > 0 && t.onlyPermit == noPermit }

// guessPermit returns the permit to request when none is known to be free, or noPermit for a lock. It is random, so
// that processes rarely request the same one.
func (t target) guessPermit() int {
	if t.anyPermit() {
		return 1 + rand.N(t.permits)
	}
	return t.onlyPermit
}

func (r request) check(quarantine time.Duration) error {
	switch {
	case r.err != nil:
		return r.err
	case r.permits == 0 && (r.taskQueue || r.highest > 0):
		return fmt.Errorf("%w: ForTaskQueue and WithHighestPlace are for limits; add WithPlaces", ErrInvalidOptions)
	case r.ttl < MinTTL:
		return fmt.Errorf("%w: WithTTL(%s); use at least %s", ErrInvalidOptions, r.ttl, MinTTL)
	case r.wait < 0:
		return fmt.Errorf("%w: WithWait(%s); use 0 to try once, or a positive duration", ErrInvalidOptions, r.wait)
	case !r.deadline.IsZero() && !time.Now().Before(r.deadline):
		return fmt.Errorf("%w: the time given by WithDeadline has passed", ErrNotAcquired)
	case quarantine > 0 && r.ttl > quarantine:
		return fmt.Errorf("%w: WithTTL(%s) is longer than the quarantine of a restarted master (%s); "+
			"raise Options.Quarantine in all processes", ErrInvalidOptions, r.ttl, quarantine)
	}
	return nil
}

func checkResource(name string) error {
	if err := keys.Check("resource", name); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalidResource, err)
	}
	return nil
}
