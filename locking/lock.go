package locking

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/urgency"
	"github.com/compozy/temporal-redis/internal/keys"
)

// opTimeout is the timeout of one request to the masters.
const opTimeout = 3 * time.Second

// masters is what a Manager needs from the Redis masters. quorum implements it, and tests have a fake.
type masters interface {
	// lock returns a lock that has a new random token and is not yet obtained. It does no I/O.
	lock(c claim) lock
	// wait blocks until a release wakes the waiter, or the given time has passed. It returns the released permit,
	// or noPermit for a lock.
	wait(ctx context.Context, w waiter, atMost time.Duration) (permit int, woken bool)
	// checkIn reports to the waiter list that the process has waited for the given time.
	checkIn(ctx context.Context, w waiter, e listEntry, waited time.Duration) (checkInReply, error)
	// checkOut removes the process from the waiter list, in the background.
	checkOut(w waiter, e listEntry)
	// raise makes the next fencing tokens higher than the given one.
	raise(ctx context.Context, k lockKeys, fence uint64) error
	// list is Manager.List.
	list(ctx context.Context, space keys.Space) ([]Held, error)
	// forceRelease deletes the lock of a token that another process may hold. It returns errGone if no master had
	// it.
	forceRelease(ctx context.Context, k lockKeys, token string) error
	// grantsIn is Manager.GrantsIn.
	grantsIn(ctx context.Context) ([]time.Duration, error)
}

// lock represents a lock on all masters, identified by one random token. redlock.go implements it. It is safe for
// concurrent use, except that obtain must not be called concurrently.
type lock interface {
	// obtain requests the lock and returns its fencing token. It may be retried if Redis did not respond. It
	// returns a *refusal if the masters do not grant the lock.
	obtain(ctx context.Context, ttl time.Duration) (fence uint64, err error)
	// undo releases whatever a failed obtain got or may have got. It waits only briefly, and finishes in the
	// background.
	undo()
	// takenPermits returns, in ascending order, the permits that others held at the last call of obtain. It is empty
	// unless that request counted them; see WithHighestPlace.
	takenPermits() []int
	heldLock
}

// heldLock is what a Lease needs from its lock. holdlock.go implements it too.
type heldLock interface {
	// renew returns errGone if the masters no longer have the lock.
	renew(ctx context.Context, ttl time.Duration) error
	// release also wakes a waiter. It returns errGone if the masters no longer had the lock. An unconfirmed release
	// is retried in the background.
	release(ctx context.Context) error
	// follows reports whether the masters granted the lock to nobody else after earlier.
	follows(earlier heldLock) bool
}

// claim holds the parameters of a request for a lock or permit.
type claim struct {
	keys   lockKeys
	holder holder
	search search
}

// search asks a master to return free permits if the requested one is taken. The zero value asks for no search.
type search struct {
	permits   int    // the size of the limit
	highest   int    // see WithHighestPlace
	woken     bool   // the caller was woken by a release, so it may take reserved permits
	reserveAs string // if not empty, reserve the permits under this name until one is granted; see grant.lua
	sharedKey string // if not empty, share the search with other waiters under this key
}

// isLowered reports whether permits above the limit may still be held.
func (s search) isLowered() bool { return s.highest > s.permits }

// waiter describes the Acquire call at the head of a local queue while that call waits for a release.
type waiter struct {
	target
	keys      lockKeys // the keys of the lock, or of any permit of the limit
	inProcess int      // number of acquisitions of this process that wait, this one included

	rank   urgency.Waiter
	passes *atomic.Int32 // counts the wake-ups passed on to processes with a higher priority; nil if the waiter passes none on
}

// The masters return these errors. Their other errors are of type *rediserr.Error.
var (
	errHeld = errors.New("held by another")
	errGone = errors.New("redis no longer has the lock")
)

// refusal explains why one master, or the quorum, did not grant a lock. It matches errHeld.
type refusal struct {
	token    string        // the holder's token; set only in the refusal of a single master
	holder   holder        // who holds the lock; for a limit, who has held a permit longest; zero if unknown
	free     []int         // other permits of the limit that are free
	grantsIn time.Duration // the remaining quarantine of restarted masters, if that caused the refusal; otherwise 0

	// The remaining fields are set only in the combined refusal of all masters.
	split bool      // a minority of the masters granted the lock, or no majority named one holder
	at    time.Time // when the Acquire call received this refusal and started to wait
}

func (*refusal) Error() string        { return errHeld.Error() }
func (*refusal) Is(target error) bool { return target == errHeld }

// anyFree returns one of the free permits. The choice is random, so that processes rarely request the same one.
func (r *refusal) anyFree() int { return r.free[rand.N(len(r.free))] }
