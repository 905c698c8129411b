package redisstate

import (
	"context"
	"fmt"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/flight"
	"github.com/compozy/temporal-redis/internal/nearcache"
	"github.com/compozy/temporal-redis/internal/telemetry"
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

// Store implements ConfigStore, MetadataStore and Lifetimes on Redis. NewStore makes one.
// It is safe for concurrent use.
type Store struct {
	*backend
	near   *nearcache.Cache[*cachedConfig]
	loads  flight.Group[Key, Config] // from the Source
	hits   prometheus.Counter        // reads that found the config in Redis
	misses prometheus.Counter        // reads that did not
	now    func() time.Time          // for the scores of indexes
	began  time.Time                 // the zero of Store.clock
	ctx    context.Context           // ends with Close
	cancel context.CancelFunc

	trimmedAt atomic.Int64 // when a write last trimmed an index, in Unix microseconds
	logDenied sync.Once    // logs that the user may not publish

	extending sync.Mutex            // held by extendDue, so that one runs at a time
	mu        sync.Mutex            // guards due
	due       map[Key]*cachedConfig // reads add to it, and extendDue extends their lives
}

var (
	_ ConfigStore   = (*Store)(nil)
	_ MetadataStore = (*Store)(nil)
	_ Lifetimes     = (*Store)(nil)
)

// NewStore makes a store on a client, which it never closes. It uses these options:
// Namespace, TTL, FixedTTL, Source, MaxConfigBytes, NearCacheBytes, Codec,
// Compression, Keys, RequireEncryption, Logger, Registerer and TracerProvider.
//
// For a client that is neither a *redis.Client nor a *redis.ClusterClient, Scan expects a
// single server. No I/O. Errors wrap ErrInvalidOptions.
func NewStore(client redis.UniversalClient, o Options) (*Store, error) {
	if err := refuseRing("NewStore", client); err != nil {
		return nil, err
	}
	b, err := newBackend("NewStore", client, o)
	if err != nil {
		return nil, err
	}
	s := &Store{
		backend: b,
		hits:    b.metrics.CacheHits.WithLabelValues(telemetry.CacheRedis),
		misses:  b.metrics.CacheMisses.WithLabelValues(telemetry.CacheRedis),
		now:     time.Now,
		began:   time.Now(),
	}
	s.near, err = nearcache.New[*cachedConfig](b.settings.NearCacheBytes, b.metrics)
	if err != nil {
		return nil, err
	}
	s.loads = flight.Group[Key, Config]{
		Op:         opSource.name,
		Log:        b.log,
		ErrAborted: opSource.fail(fmt.Errorf("%w: it panicked or ended its goroutine", ErrSourceFailed)),
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s, nil
}

// Close ends the store; later calls return ErrClosed. It cancels loads from Source and discards
// extensions of times to live that are under way. The client stays open. Closing twice is safe.
func (s *Store) Close() error {
	wasClosed := s.closed.Swap(true)
	if wasClosed {
		return nil
	}
	s.loads.Close()
	s.cancel()
	s.near.Close()
	return nil
}

// redisKey returns the key of Redis that holds the current content of an id or, with a digest, a previous
// version.
func (s *Store) redisKey(at Key) string {
	if at.Digest == "" {
		return s.space.Config(at.ID)
	}
	return s.space.ConfigAt(at.ID, string(at.Digest))
}

// maxBatch is the largest number of configs or names in one pipeline.
const maxBatch = 1000

var (
	opGet    = operation{"redisstate: get", configFamily}
	opSet    = operation{"redisstate: set", configFamily}
	opAdd    = operation{"redisstate: add", configFamily}
	opDelete = operation{"redisstate: delete", configFamily}
	opScan   = operation{"redisstate: scan", configFamily}
	opTTL    = operation{"redisstate: time to live", configFamily}
	opExtend = operation{"redisstate: extend", configFamily}
	opSource = operation{"redisstate: load from Source", configFamily}
	opDecode = operation{"redisstate: decode", configFamily}
)
