package locking

import (
	"context"
	"errors"
	"time"

	"github.com/bsm/redislock"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// Errors of this package, for errors.Is. Errors from Redis wrap their cause.
var (
	// ErrNotAcquired is returned by Acquire if someone else held the resource for the whole wait. AcquireAll also
	// returns it if one lease was lost while it waited for the others. Try again later.
	ErrNotAcquired = errors.New("lock not acquired")
	// ErrLost reports that a lease ended before its release. The lease's context is then canceled with a cause
	// that wraps ErrLost: test it with errors.Is. Someone else may hold the resource now.
	ErrLost = errors.New("lease lost")
	// ErrNotHeld is returned by Release and Renew if the lease was already lost.
	ErrNotHeld = errors.New("lease not held")
	// ErrReentrant is returned by Acquire if its context carries a lease on the same resource (see NewContext): it
	// would wait for itself.
	ErrReentrant = errors.New("the caller holds this lease already")
	// ErrUnavailable indicates a Redis outage.
	ErrUnavailable = rediserr.ErrUnavailable
	// ErrDenied indicates a wrong password, a missing ACL permission or a failed TLS handshake. An operator has to
	// act.
	ErrDenied = rediserr.ErrDenied
	// ErrInvalidOptions is wrapped by errors about Options or an Option.
	ErrInvalidOptions = errors.New("invalid options")
	// ErrInvalidResource is wrapped by errors about the name of a resource.
	ErrInvalidResource = errors.New("invalid resource")
	// ErrClosed is returned after the Manager was closed.
	ErrClosed = rediserr.ErrClosed
)

// scriptCommands are the commands of hold.lua and of redislock's scripts.
var scriptCommands = append([]string{"DEL", "GET", "GETRANGE", "PEXPIRE", "SET"}, multiKeyCommands()...)

// multiKeyCommands returns the commands that redislock also needs since version 0.10, which added ObtainMulti.
func multiKeyCommands() []string {
	type multiObtainer interface {
		ObtainMulti(context.Context, []string, time.Duration, *redislock.Options) (*redislock.Lock, error)
	}
	if _, is := any((*redislock.Client)(nil)).(multiObtainer); is {
		return []string{"MGET", "MSET", "MSETNX"}
	}
	return nil
}

// wrap classifies a Redis error. It needs no context: this package's requests are canceled only by their own
// timeouts, which mean that Redis did not respond.
func wrap(op string, err error) error {
	err = rediserr.NameCommands(err, scriptCommands...)
	return rediserr.Wrap(context.Background(), op, "lock", err)
}
