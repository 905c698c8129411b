package locking

import (
	"context"
	"errors"
	"fmt"
	"time"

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

// Errors of an acquisition that count as an outage.
var (
	errNoAnswer       = fmt.Errorf("redis did not answer earlier requests of this process: %w", context.DeadlineExceeded)
	errGrantedTooLate = fmt.Errorf("redis granted the lock too late to use it: %w", context.DeadlineExceeded)
)

// notAcquired returns the error of an acquisition whose wait is over.
func (a *acquisition) notAcquired(last *refusal) error {
	waited := time.Since(a.started.mono).Round(time.Millisecond)
	const remedy = "try again later or wait longer (WithWait)"
	switch {
	case last.grantsIn > 0:
		return fmt.Errorf("locking: acquire: %w after %s: masters have restarted and grant locks in %s, "+
			"because they may have lost a lease (Options.Quarantine); try again then",
			ErrNotAcquired, waited, last.grantsIn.Round(100*time.Millisecond))
	case a.anyPlace():
		return fmt.Errorf("locking: acquire: %w: none of %d places is free after %s; %s", ErrNotAcquired, a.places, waited, remedy)
	}
	return fmt.Errorf("locking: acquire: %w: still held by another after %s; %s", ErrNotAcquired, waited, remedy)
}

// gaveUp returns the error of an acquisition whose context ended.
func gaveUp(ctx context.Context) error {
	cause := context.Cause(ctx)
	switch {
	case errors.Is(cause, ErrClosed):
		return fmt.Errorf("locking: acquire: the manager was %w meanwhile", ErrClosed)
	case errors.Is(cause, ctx.Err()):
		return fmt.Errorf("locking: acquire: %w", cause)
	}
	return fmt.Errorf("locking: acquire: %w: %w", ctx.Err(), cause)
}

// wrap classifies an error of Redis. It needs no context: the contexts of this package's requests end only by
// their own time-outs, which mean that Redis did not answer.
func wrap(op string, err error) error {
	return rediserr.Wrap(context.Background(), op, "lock", err)
}

// mayPass reports whether a request that failed with err may succeed later: Redis did not answer, or it
// refused the user, whom an operator may be changing.
func mayPass(err error) bool { return errors.Is(err, ErrUnavailable) || errors.Is(err, ErrDenied) }
