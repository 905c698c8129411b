package redisstate

import (
	"context"
	"iter"
	"time"
)

// ConfigStore keeps configs. Implementations are safe for concurrent use and pass the suite
// in testsuite/contract.
//
// Every method may also return errors wrapping ErrUnavailable, ErrDenied or ErrClosed, and
// the context's error when it ends.
type ConfigStore interface {
	// Get reads a config: the current content of the key's id or, with a digest, exactly
	// that content. Errors: ErrNotFound, ErrInvalidKey, ErrCorrupt, ErrNewerFormat,
	// ErrUnknownKey, ErrNotEncrypted, ErrTooLarge, ErrWrongType.
	Get(ctx context.Context, key Key) (Config, error)
	// GetMany reads several configs at once. The map lacks configs that do not exist. If
	// some cannot be read, their errors are joined and the map holds the others. With
	// ErrInvalidKey it reads nothing.
	GetMany(ctx context.Context, keys ...Key) (map[Key]Config, error)
	// Set saves configs and returns their refs in the order of the entries. If any entry is
	// invalid it writes nothing and returns ErrInvalidKey, ErrInvalidValue or ErrTooLarge.
	// After an error from Redis some entries may have been written; saving again is safe.
	//
	// Saving the same content again returns the same ref and extends its life; it never shortens
	// it. If the id has other content, that stays readable by its refs. With concurrent
	// writers of an id, it may be missing for a moment (see Store.Set).
	Set(ctx context.Context, entries ...Entry) ([]Ref, error)
	// Delete removes configs and returns how many existed: the current content of the key's
	// id or, with a digest, exactly that content. Refs to overwritten content keep working,
	// and other processes may still have the removed content in their near caches. The
	// number may be too low if a connection broke and the client repeated the command. With
	// ErrInvalidKey it removes nothing.
	Delete(ctx context.Context, keys ...Key) (int, error)
	// Scan lists the ids of current configs as keys without digests, each once, in no
	// particular order. It may or may not list configs that are saved or removed meanwhile.
	// An error ends the listing. Errors: ErrInvalidKey.
	Scan(ctx context.Context, scope Scope) iter.Seq2[Key, error]
}

// Scope selects the configs that Scan lists: those that match all fields that are set. The
// zero value selects all configs of the namespace.
type Scope struct {
	// Workflow selects the configs of a workflow. Scan reads them from an index, then the
	// header of each: a round trip for each 1000 configs.
	Workflow string
	// Prefix selects ids that begin with it. Without Workflow, Scan walks over all keys of
	// every Redis master, which is for operators and too slow for workflows.
	Prefix string
}

// Lifetimes reads and changes how long configs live. Store implements it. Errors are those
// of ConfigStore.
type Lifetimes interface {
	// TTL returns the remaining time to live of a config: the current content of the key's id or,
	// with a digest, exactly that content. It is negative for a config that never expires,
	// which only other programs can cause. Errors: ErrNotFound, ErrInvalidKey.
	TTL(ctx context.Context, key Key) (time.Duration, error)
	// Extend lets configs live for at least ttl from now and returns how many exist. It
	// never shortens a life. A ttl of 0 means the time to live that each config was saved
	// with. Scan lists the configs as long as they live. With ErrInvalidKey or
	// ErrInvalidValue it extends nothing.
	Extend(ctx context.Context, ttl time.Duration, keys ...Key) (int, error)
	// ExtendWorkflow does the same for all configs of a workflow, overwritten content
	// included, and returns how many current configs it has.
	ExtendWorkflow(ctx context.Context, workflow string, ttl time.Duration) (int, error)
	// DeleteWorkflow removes all configs of a workflow, overwritten content included, and
	// returns how many current configs it had. Configs that were moved to another workflow
	// stay. Other processes may still have removed configs in their near caches. Errors:
	// ErrInvalidKey.
	DeleteWorkflow(ctx context.Context, workflow string) (int, error)
	// Count returns how many configs Scan would list.
	Count(ctx context.Context, scope Scope) (int, error)
}

// MetadataStore keeps bytes under names, for data about an execution that the application
// changes in place. Unlike a config, metadata has no digest and no workflow, and Scan does
// not list it. Store implements MetadataStore.
//
// Every method may also return errors wrapping ErrUnavailable, ErrDenied or ErrClosed, and
// the context's error when it ends.
type MetadataStore interface {
	// SetMetadata saves data under a name and replaces what was there. ttl is its time to
	// live, in whole milliseconds; 0 means Options.TTL. Errors: ErrInvalidKey,
	// ErrInvalidValue, ErrTooLarge.
	SetMetadata(ctx context.Context, name string, data []byte, ttl time.Duration) error
	// Metadata returns the data saved under a name. The caller may change the bytes.
	// Errors: ErrNotFound, ErrInvalidKey, ErrCorrupt, ErrNewerFormat, ErrUnknownKey,
	// ErrNotEncrypted, ErrTooLarge, ErrWrongType.
	Metadata(ctx context.Context, name string) ([]byte, error)
	// DeleteMetadata removes the data under these names and returns how many existed. The
	// number may be too low if a connection broke and the client repeated the command. With
	// ErrInvalidKey it removes nothing.
	DeleteMetadata(ctx context.Context, names ...string) (int, error)
}
