package rediserr

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
)

// IsUnknownReply reports whether err is an error reply that no table of outages.go has. It may be about one value, or
// about the whole server, as when a managed service reports a used-up quota. Package health finds out which.
func IsUnknownReply(err error) bool {
	if meaningOf(err) != (meaning{Permanent, ReasonRefused}) {
		return false
	}
	text, _ := replyText(err)
	return !slices.ContainsFunc(mistakes, func(prefix string) bool { return strings.HasPrefix(text, prefix) })
}

// MayBeTransient reports whether err is transient, or is an unrecognized error reply. Such a reply may be permanent, so
// use MayBeTransient only where retries keep no caller waiting for long.
func MayBeTransient(err error) bool { return IsTransient(err) || IsUnknownReply(err) }

// MaxUnknownRetries is how often an operation is retried after unknown replies. If a proxy fails a tenth of all
// commands, one command in a million then fails.
const MaxUnknownRetries = 5

// UnknownRetries counts the unknown replies to one operation. A proxy sends such a reply when it has lost a connection,
// so it proves nothing about the request or the value. The zero value is ready to use.
type UnknownRetries struct{ delays backoff.Backoff }

// Wait reports whether to retry the operation that failed with err, and waits before it returns true. All waits
// together take under a second.
func (r *UnknownRetries) Wait(ctx context.Context, err error) bool {
	return IsUnknownReply(err) && r.delays.Failures < MaxUnknownRetries && r.delays.Wait(ctx) == nil
}

// AsOutage gives an unknown reply the class Unavailable. Other errors stay as they are.
func AsOutage(err error) error {
	if !IsUnknownReply(err) {
		return err
	}
	return &outageError{err}
}

// outageError is an unknown reply that is about the whole server.
type outageError struct{ error }

func (e *outageError) Unwrap() error { return e.error }

// RedisError implements redis.Error, as the reply does.
func (*outageError) RedisError() {}

func isMarkedAsOutage(err error) bool {
	_, is := errors.AsType[*outageError](err)
	return is
}
