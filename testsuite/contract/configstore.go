package contract

import (
	"log/slog"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/redisstate"
)

// Store has all interfaces that the suite [ConfigStore] tests.
type Store interface {
	redisstate.ConfigStore
	redisstate.MetadataStore
	redisstate.Lifetimes
}

// ConfigStoreBackend is an empty store for one test.
type ConfigStoreBackend struct {
	// Open returns another store on the same configs, as another process would have: it shares no
	// memory with earlier stores. It closes the store at the end of the test. The suite sets a TTL
	// and a size limit in the options; the backend adds others, such as namespace and telemetry.
	Open func(tb testing.TB, opts redisstate.Options) Store
	// Pass ages the stored values by d.
	Pass func(tb testing.TB, d time.Duration)
	// Flush deletes all stored values.
	Flush func(tb testing.TB)
}

var configStoreCases = []testCase[ConfigStoreBackend]{
	{"keeps content, workflow and digest", keepsContent},
	{"reads current content by id and overwritten content by digest", keepsOverwritten},
	{"keeps each digest's content while many write the same id", keepsContentUnderWriters},
	{"distinguishes ids with any characters", keepsIDsApart},
	{"lists and counts by workflow and prefix", listsScopes},
	{"deletes all versions by id and one version by digest", deletesByIDAndDigest},
	{"writes nothing when an entry is invalid", writesAllOrNothing},
	{"changes nothing when a key is invalid", rejectsInvalidKeys},

	{"expires each content after its TTL", expires},
	{"extends the TTL of configs that are saved or read", extendsByUse},
	{"extends and deletes all configs of a workflow", extendsAndDeletesWorkflow},
	{"keeps metadata separate from configs until its TTL expires", keepsMetadata},
	{"regenerates missing configs from its source, but only the referenced content", regenerates},
}

// ConfigStore tests that the stores of a backend satisfy the contract of [redisstate.ConfigStore]:
// references that always return the same content, no partial writes of invalid input, TTLs and
// their extension, listings, metadata, regeneration, typed errors. It calls open once for each
// test; the tests run in parallel. It logs how many cases passed and returns the count; see [Tally].
//
// It does not test Redis outages.
func ConfigStore(t *testing.T, open func(tb testing.TB) ConfigStoreBackend) *Tally {
	t.Helper()
	return run(t, "ConfigStore", configStoreCases, open)
}

// ConfigStoreOnRedis returns a backend that runs [redisstate.Store] on Redis. connect returns a
// client for another process, which may be the same client again, and closes it after the test. The
// servers may have other data.
func ConfigStoreOnRedis(tb testing.TB, connect func(tb testing.TB) redis.UniversalClient) ConfigStoreBackend {
	tb.Helper()
	keys := newRedisKeys(tb, connect(tb))
	return ConfigStoreBackend{
		Open: func(tb testing.TB, opts redisstate.Options) Store {
			tb.Helper()
			opts.Namespace = keys.namespace
			opts.Registerer = prometheus.NewRegistry()
			opts.Logger = slog.New(slog.DiscardHandler)
			store, err := redisstate.NewStore(connect(tb), opts)
			must(tb, err)
			closeAtEnd(tb, store)
			return store
		},
		Pass:  keys.pass,
		Flush: keys.flush,
	}
}
