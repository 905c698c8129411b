package redisstate

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/envelope"
	"github.com/compozy/temporal-redis/internal/excerpt"
	"github.com/compozy/temporal-redis/redisstate/internal/statecache"
)

// Errors of this package, for errors.Is. The errors about Redis itself are the same values that
// locking and notifier use.
var (
	// ErrUnavailable means that Redis cannot serve the operation at the moment. A write may or may
	// not have been executed. You can retry it, but a proxy or a client of your own may still deliver the
	// first request later.
	ErrUnavailable = rediserr.ErrUnavailable
	// ErrDenied means that Redis denied access because of the user, password, ACL or TLS settings.
	// An operator has to fix them.
	ErrDenied = rediserr.ErrDenied
	// ErrClosed means that the store or its client was closed.
	ErrClosed = rediserr.ErrClosed
	// ErrNotFound means that the config or metadata is not in Redis: it expired, was
	// evicted or deleted, or was never saved. A MissingError wraps it.
	ErrNotFound = errors.New("not found: it expired, was evicted or deleted, or was never saved in this Redis and namespace")
	// ErrCorrupt means that the stored bytes are not those that were saved, or do not decode into
	// the requested type. Retrying does not help.
	ErrCorrupt = envelope.ErrCorrupt
	// ErrNewerFormat means that a newer release of this module wrote the value in a
	// format that this one does not know. A newer worker can read it.
	ErrNewerFormat = envelope.ErrNewerFormat
	// ErrUnknownKey means that the value is encrypted under a key that is not in Options.Keys: its
	// id is missing or belongs to a different key. A process that has the key can read it.
	ErrUnknownKey = envelope.ErrUnknownKey
	// ErrNotEncrypted means that the value is not encrypted, although
	// Options.RequireEncryption is set.
	ErrNotEncrypted = envelope.ErrNotEncrypted
	// ErrWrongType means that another program stored a value of a different type under the config's key.
	ErrWrongType = errors.New("the key holds another type of value; another program writes in this namespace")
	// ErrTooLarge means that a config or metadata exceeds Options.MaxConfigBytes, when it
	// is saved or when a stored one is decompressed.
	ErrTooLarge = envelope.ErrTooLarge
	// ErrInvalidKey means that an id, a digest or a workflow id is malformed.
	ErrInvalidKey = errors.New("invalid key")
	// ErrInvalidValue means that a value cannot be saved as JSON, that a TTL is negative or under
	// 1 ms, or that a decoding target is not a pointer.
	ErrInvalidValue = errors.New("invalid value")
	// ErrRolledBack is for the application to wrap: it reports that the transaction in Cache.Change
	// or Changes.Commit was not committed and never will be.
	ErrRolledBack = statecache.ErrRolledBack
	// ErrInvalidOptions means that options or environment variables are invalid.
	ErrInvalidOptions = errors.New("invalid options")
)

// Error is an error from Redis; errors.As finds it. It has these fields:
//
//	Op     string  the operation, such as "redisstate: get"
//	Family string  the key family, such as "config", "lock" or "events"
//	Class          what the error means; test for it with errors.Is and [ErrUnavailable] or [ErrDenied]
//	Err    error   the error of go-redis, which it wraps
type Error = rediserr.Error

// Source errors, for errors.Is.
var (
	// ErrSourceMismatch means that Options.Source returned content that does not match the Ref's
	// digest, so the referenced content is lost. A MissingError wraps it.
	ErrSourceMismatch = errors.New("Options.Source returned content that does not match the ref's digest")
	// ErrSourceFailed means that a config is not in Redis and that Options.Source failed to load
	// it. Retrying may help.
	ErrSourceFailed = errors.New("the config is not in Redis and Options.Source failed to load it")
)

// MissingError is an [ErrNotFound] that names what is missing and the remedy.
type MissingError struct {
	// Op is the operation, for example "redisstate: get".
	Op string
	// Family is the key family: "config", "metadata" or "session".
	Family string
	// ID is the id of the config, or the name of the metadata or of the session's value.
	// It may be empty.
	ID string
	// Err is ErrSourceMismatch, or the error wrapping ErrNotFound that Options.Source returned.
	// It is nil if no Source was called.
	Err error
}

// Error names the operation, the key family, the id and the remedy.
func (e *MissingError) Error() string {
	return fmt.Sprintf("%s (%s): %v; %s%s", e.Op, familyAndID(e.Family, e.ID), ErrNotFound, e.remedy(), envelope.WhereOptionsAre)
}

func (e *MissingError) remedy() string {
	switch {
	case e.Family == sessionFamily:
		return "each run starts with an empty session, also after a reset or continue-as-new: " +
			"save it again, or if it has expired, give it a longer TTL (Options.TTL)"
	case e.Family != configFamily:
		return "save it again, or give it a longer TTL (Options.TTL)"
	case e.Err == nil:
		return "save it again, set Options.Source to regenerate it, or raise Options.TTL"
	case errors.Is(e.Err, ErrSourceMismatch):
		return ErrSourceMismatch.Error() + ", perhaps because a struct has a new field: " +
			"return the JSON that was saved, use the new content's ref, keep earlier versions in the Source, or raise Options.TTL"
	}
	return "Options.Source does not have it either: save it again, or raise Options.TTL"
}

// Is reports true for ErrNotFound.
func (e *MissingError) Is(target error) bool { return target == ErrNotFound }

// Unwrap returns Err.
func (e *MissingError) Unwrap() error { return e.Err }

// familyAndID names a stored value in an error, as in: config "prompt/summary". id may be empty.
func familyAndID(family, id string) string {
	const maxShownID = 200 // bytes
	if id == "" {
		return family
	}
	return family + " " + strconv.Quote(excerpt.Of(id, maxShownID))
}
