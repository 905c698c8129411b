package locking

import (
	"context"
	"errors"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// Errors of this package, for errors.Is. Errors from Redis keep their cause.
var (
	// ErrNotAcquired is returned by Acquire if another holder had the resource during the whole
	// wait, and by AcquireAll also if a lease was lost while it waited for others. Try again
	// later.
	ErrNotAcquired = errors.New("lock not acquired")
	// ErrLost is the cause of a lease's context if the lease ended before its release. Another
	// holder may have the resource.
	ErrLost = errors.New("lease lost")
	// ErrNotHeld is returned by Release and Renew if the lease was lost before.
	ErrNotHeld = errors.New("lease not held")
	// ErrReentrant is returned by Acquire if its context carries a lease of the same resource
	// (see NewContext): it would wait for itself.
	ErrReentrant = errors.New("the caller holds this lease already")
	// ErrUnavailable marks an outage of Redis.
	ErrUnavailable = rediserr.ErrUnavailable
	// ErrDenied marks a wrong password, a missing ACL permission or a failed TLS handshake. An
	// operator has to act.
	ErrDenied = rediserr.ErrDenied
	// ErrInvalidOptions is wrapped by errors about Options or an Option.
	ErrInvalidOptions = errors.New("invalid options")
	// ErrInvalidResource is wrapped by errors about the name of a resource.
	ErrInvalidResource = errors.New("invalid resource")
	// ErrClosed is returned after the Manager was closed.
	ErrClosed = rediserr.ErrClosed
)

// wrap classifies an error of Redis. It needs no context: the contexts of this package's requests end only by
// their own time-outs, which mean that Redis did not answer.
func wrap(op string, err error) error {
	return rediserr.Wrap(context.Background(), op, "lock", err)
}

// mayPass reports whether a request that failed with err may succeed later: Redis did not answer, or it
// refused the user, whom an operator may be changing.
func mayPass(err error) bool { return errors.Is(err, ErrUnavailable) || errors.Is(err, ErrDenied) }
