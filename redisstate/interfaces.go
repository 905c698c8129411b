package redisstate

import (
	"context"
	"iter"
	"time"
)

// ConfigStore stores configs. Implementations are safe for concurrent use and pass the suite in
// testsuite/contract.
//
// Every method may also return errors wrapping [ErrUnavailable], [ErrDenied] or [ErrClosed], and the
// context's error if it is canceled or times out.
type ConfigStore interface {
	// Get reads a config: the current content of the key's id or, with a digest, exactly
	// that content. Errors: ErrNotFound, ErrInvalidKey, ErrCorrupt, ErrNewerFormat,
	// ErrUnknownKey, ErrNotEncrypted, ErrTooLarge, ErrWrongType.
	Get(ctx context.Context, key Key) (Config, error)
	// GetMany reads several configs in one call. The map omits configs that do not exist. If some
	// cannot be read, their errors are joined and the map holds the others. With ErrInvalidKey it
	// reads nothing. If the request to Redis fails, as in an outage, the map also omits the configs in memory.
	GetMany(ctx context.Context, keys ...Key) (map[Key]Config, error)
	// Set saves configs and returns their refs in the order of the entries. If any entry is
	// invalid it writes nothing and returns ErrInvalidKey, ErrInvalidValue or ErrTooLarge.
	// After an error from Redis some entries may have been written; saving again is safe.
	//
	// Saving the same content again returns the same ref and extends its TTL, but never shortens
	// it. If the id had different content, that stays readable by its refs, although concurrent
	// writers of one id can leave it briefly missing (see Store.Set).
	Set(ctx context.Context, entries ...Entry) ([]Ref, error)
	// Delete removes configs and returns how many existed: all versions of the key's id or, with a
	// digest, exactly that content. An id counts if it had current content. Other processes may
	// still have the removed content in their near caches. The count may be too low
	// if a connection broke and the client retried the command. With ErrInvalidKey it removes
	// nothing.
	Delete(ctx context.Context, keys ...Key) (int, error)
	// Scan lists the ids of current configs as keys without digests, each once, in no particular
	// order. Configs that are saved or removed during the scan may or may not be listed. An error
	// ends the listing. Errors: ErrInvalidKey.
	Scan(ctx context.Context, scope Scope) iter.Seq2[Key, error]
}

// Scope selects the configs that Scan lists: those that match all fields that are set. The
// zero value selects all configs of the namespace.
type Scope struct {
	// Workflow selects the configs of a workflow. Scan reads them from an index, then the header of
	// each: one round trip per 1000 configs.
	Workflow string
	// Prefix selects ids that start with it. Without Workflow, Scan iterates over all keys of every
	// Redis master, which is fine for operators but too slow for workflows.
	Prefix string
}

// Lifetimes reads and changes the TTLs of configs. Store implements it. Its methods return the same errors
// as [ConfigStore].
type Lifetimes interface {
	// TTL returns the remaining TTL of a config: the current content of the key's id or, with a
	// digest, exactly that content. It is negative for a config that never expires, which only
	// other programs can cause. Errors: ErrNotFound, ErrInvalidKey.
	TTL(ctx context.Context, key Key) (time.Duration, error)
	// Extend raises the remaining TTL of configs to at least ttl and returns how many of them
	// exist. It never shortens a TTL. A ttl of 0 means the TTL that each config was saved with.
	// Scan keeps listing the configs until they expire. With ErrInvalidKey or ErrInvalidValue it
	// extends nothing.
	Extend(ctx context.Context, ttl time.Duration, keys ...Key) (int, error)
	// ExtendWorkflow extends the TTLs, as Extend does, of all configs of a workflow, overwritten content
	// included, and returns how many current configs it has. It also extends the configs that another
	// workflow has saved since, but does not count them.
	ExtendWorkflow(ctx context.Context, workflow string, ttl time.Duration) (int, error)
	// DeleteWorkflow removes all configs of a workflow, overwritten content included, and returns
	// how many current configs it had. Configs that were moved to another workflow are kept. Other
	// processes may still have removed configs in their near caches. Errors: ErrInvalidKey.
	DeleteWorkflow(ctx context.Context, workflow string) (int, error)
	// Count returns how many configs Scan would list.
	Count(ctx context.Context, scope Scope) (int, error)
}

// MetadataStore stores bytes by name, for data about an execution that the application changes in
// place. Unlike a config, metadata has no digest and no workflow, and Scan does not list it. Store
// implements MetadataStore.
//
// Every method may also return errors wrapping [ErrUnavailable], [ErrDenied] or [ErrClosed], and the
// context's error if it is canceled or times out.
type MetadataStore interface {
	// SetMetadata saves data under a name and replaces what was there. ttl is in whole
	// milliseconds; 0 means Options.TTL. Errors: ErrInvalidKey, ErrInvalidValue, ErrTooLarge.
	SetMetadata(ctx context.Context, name string, data []byte, ttl time.Duration) error
	// Metadata returns the data saved under a name. The caller may modify the bytes. A read extends
	// the TTL once a quarter of it has passed, unless Options.FixedTTL is set. Errors: ErrNotFound,
	// ErrInvalidKey, ErrCorrupt, ErrNewerFormat, ErrUnknownKey, ErrNotEncrypted, ErrTooLarge,
	// ErrWrongType.
	Metadata(ctx context.Context, name string) ([]byte, error)
	// DeleteMetadata removes the data under these names and returns how many existed. The count may
	// be too low if a connection broke and the client retried the command. With ErrInvalidKey it
	// removes nothing.
	DeleteMetadata(ctx context.Context, names ...string) (int, error)
}
