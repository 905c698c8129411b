package rediserr

import (
	"errors"
	"slices"
	"strings"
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
