package locking

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/compozy/temporal-redis/internal/keys"
)

// forEver bounds waits and leases. Longer values mean "no limit", and would overflow the times in
// Redis and Go.
const forEver = 10 * 365 * 24 * time.Hour

// Option configures one Acquire.
type Option func(*request)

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

// WithHighestPlace is for a limit whose number of places changes while leases are held. Other holders may have
// places up to highest, and Acquire counts them: it grants a place only while fewer than the n of WithPlaces are
// taken. If highest is above n, each request reads that many keys, and 10,000 at most. Defaults to counting nothing.
func WithHighestPlace(highest int) Option {
	return func(r *request) {
		if highest < 1 {
			r.err = fmt.Errorf("%w: WithHighestPlace(%d); places count from 1", ErrInvalidOptions, highest)
		}
		r.highest = min(highest, maxCountedPlaces)
	}
}

// maxCountedPlaces bounds the time for which a request with WithHighestPlace blocks Redis.
const maxCountedPlaces = 10_000

// ForTaskQueue makes the resource the name of a task queue, whose limit has nothing in common with a lock or
// limit of the same name. It needs WithPlaces. The worker's plugin uses it for queue limits. Waiting is their
// normal state, so these leases are left out of the metrics and spans of locks.
func ForTaskQueue() Option {
	return func(r *request) { r.taskQueue = true }
}

// Again asks for exactly the lock or the place of a lost lease, and for the same owner. Pass
// lost.Resource() to Acquire. Lease.Follows then tells whether another holder had it in between.
func Again(lost *Lease) Option {
	return func(r *request) {
		if lost == nil || lost.resource != r.resource {
			r.err = fmt.Errorf("%w: Again needs a lease of the same resource; pass its Resource() to Acquire", ErrInvalidOptions)
			return
		}
		r.places = lost.places
		r.highest = lost.highest
		r.taskQueue = lost.taskQueue
		r.onlyPlace = lost.place
		r.owner = lost.owner
	}
}

// WithWait sets how long Acquire waits for a held resource; 0 means one attempt. Defaults to
// Options.Wait.
func WithWait(wait time.Duration) Option {
	return func(r *request) { r.wait = min(wait, forEver) }
}

// Waiting describes an Acquire that waits.
type Waiting struct {
	Elapsed   time.Duration // since Acquire was called
	Remaining time.Duration // until Acquire gives up

	Resource string // the name of the lock or the limit
	Places   int    // of the limit (see WithPlaces); 0 for a lock

	// Owner is for whom the holder has the lock (see WithOwner), and Since is when it got the lock, by its
	// own clock. For a limit, they describe the holder that has had its place for longest. Each is zero
	// if it is unknown.
	Owner Owner
	Since time.Time

	// GrantsIn is above 0 if Acquire waits because masters have restarted: it is the time until enough of
	// them grant locks again. See Options.Quarantine.
	GrantsIn time.Duration
}

// WithWaitCallback calls fn when the wait for a held resource begins, and then about once a
// second. fn runs on the goroutine of Acquire and delays it, so it must be short, such as sending
// a heartbeat. Defaults to no callback.
func WithWaitCallback(fn func(Waiting)) Option {
	return func(r *request) { r.onWait = fn }
}

// WithDeadline ends the lease at t, with cause ErrLost. The wait ends at t, too. Defaults to no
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
	deadline time.Time // zero: none
	err      error     // of an option that got a bad argument
}

// noPlace stands for the place of a lock. The places of a limit count from 1.
const noPlace = 0

// target is what an Acquire asks for: a lock, any place of a limit, or one place of a limit.
type target struct {
	resource  string
	places    int  // of the limit; 0 for a lock
	onlyPlace int  // see Again; noPlace if any place will do, and for a lock
	highest   int  // see WithHighestPlace; 0 without it
	taskQueue bool // see ForTaskQueue
}

// anyPlace reports whether the target is any place of a limit.
func (t target) anyPlace() bool { return t.places > 0 && t.onlyPlace == noPlace }

// guessPlace returns the place to request when none is known to be free, or noPlace for a lock. It is random, so
// that processes seldom request the same one.
func (t target) guessPlace() int {
	if t.anyPlace() {
		return 1 + rand.N(t.places)
	}
	return t.onlyPlace
}

// newRequest applies the options to the defaults, and checks the result.
func (m *Manager) newRequest(resource string, opts []Option) (request, error) {
	r := request{target: target{resource: resource}, ttl: m.opts.TTL, wait: min(m.opts.Wait, forEver)}
	for _, opt := range opts {
		if opt != nil {
			opt(&r)
		}
	}
	return r, errors.Join(r.check(m.quarantine), checkResource(resource))
}

func (r request) check(quarantine time.Duration) error {
	switch {
	case r.err != nil:
		return r.err
	case r.places == 0 && (r.taskQueue || r.highest > 0):
		return fmt.Errorf("%w: ForTaskQueue and WithHighestPlace are for limits; add WithPlaces", ErrInvalidOptions)
	case r.ttl < MinTTL:
		return fmt.Errorf("%w: WithTTL(%s); use at least %s", ErrInvalidOptions, r.ttl, MinTTL)
	case r.wait < 0:
		return fmt.Errorf("%w: WithWait(%s); use 0 to try once, or a positive time", ErrInvalidOptions, r.wait)
	case !r.deadline.IsZero() && !time.Now().Before(r.deadline):
		return fmt.Errorf("%w: the time given by WithDeadline has passed", ErrNotAcquired)
	case quarantine > 0 && r.ttl > quarantine:
		return fmt.Errorf("%w: WithTTL(%s) is longer than the quarantine of a master that was started (%s); "+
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

// wouldWaitForItself reports whether ctx carries a lease that is still held, and for which an Acquire of want
// could wait.
func (m *Manager) wouldWaitForItself(ctx context.Context, want target) bool {
	return slices.ContainsFunc(AllFromContext(ctx), func(l *Lease) bool {
		sameName := l != nil && l.resource == want.resource && l.taskQueue == want.taskQueue &&
			l.manager.opts.Namespace == m.opts.Namespace
		if !sameName || l.Err() != nil {
			return false
		}
		if want.anyPlace() {
			return l.place != noPlace
		}
		return l.place == want.onlyPlace
	})
}
