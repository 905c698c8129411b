package redisstate

import (
	"context"
	"errors"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/bridge/private"
	"github.com/compozy/temporal-redis/internal/uses"
	"github.com/compozy/temporal-redis/redisstate/internal/nearcache"
)

// Store implements [ConfigStore], [MetadataStore] and Lifetimes on Redis. Create one with [NewStore]. It
// is safe for concurrent use.
type Store struct {
	*backend
	near   *nearConfigs
	reader *configReader
	writer *configWriter
	loader *sourceLoader
	keys   *configKeys
	uses   useReporter

	storePart
}

// storeInternals is what other packages of this module get from a Store.
type storeInternals struct {
	// MinTTL points to the store's minimum TTL. Reading a config that was saved with a shorter TTL extends it to this
	// one. Set it before the store is first used.
	MinTTL *time.Duration
	// Recorder points to what records the store's uses by workflows. Set it before the store is first used.
	Recorder **uses.Recorder
	// TTL is Options.TTL, or its default.
	TTL time.Duration
	// Near is the near cache.
	Near interface{ Clear() }
}

type storePart = private.Part[storeInternals]

var (
	_ ConfigStore   = (*Store)(nil)
	_ MetadataStore = (*Store)(nil)
	_ Lifetimes     = (*Store)(nil)
)

// NewStore creates a store that uses client and never closes it. It uses these options: Namespace,
// TTL, FixedTTL, Source, MaxConfigBytes, NearCacheBytes, Codec, Compression, Keys,
// RequireEncryption, Logger, Registerer and TracerProvider.
//
// With the plugin, the usual way to get a store is Plugin.Store.
//
// For a client that is neither a *redis.Client nor a *redis.ClusterClient, Scan expects a single
// server. NewStore does no I/O. Errors wrap [ErrInvalidOptions].
func NewStore(client redis.UniversalClient, o Options) (*Store, error) {
	if err := rejectRing("NewStore", client); err != nil {
		return nil, err
	}
	b, err := newBackend("NewStore", client, o)
	if err != nil {
		return nil, err
	}
	cache, err := nearcache.New[*cachedConfig](b.settings.NearCacheBytes, b.metrics)
	if err != nil {
		return nil, err
	}

	index := &workflowIndex{backend: b, now: time.Now}
	s := &Store{backend: b}
	s.storePart = private.NewPart(storeInternals{MinTTL: &b.minTTL, Recorder: &s.uses.recorder, TTL: b.settings.TTL, Near: cache})
	s.keys = &configKeys{backend: b, index: index}
	s.near = &nearConfigs{cache: cache, extender: newTTLExtender(b, s.keys)}
	s.reader = newConfigReader(b, s.near)
	s.writer = &configWriter{backend: b, index: index, near: s.near, uses: &s.uses}
	s.loader = newSourceLoader(b, s.reader, s.writer, s.near)
	return s, nil
}

// Close closes the store; later calls return ErrClosed. It cancels Source loads, and waits up to a second
// for the TTL extensions that reads have made due. The client stays open. Closing twice is safe.
func (s *Store) Close() error {
	if !s.closed.Load() {
		s.near.extender.flush()
	}
	wasClosed := s.closed.Swap(true)
	if wasClosed {
		return nil
	}
	s.loader.loads.Close()
	s.near.close()
	return nil
}

// Get implements ConfigStore. If the key has a digest that this process has read or saved before,
// the near cache serves it without querying Redis. A key without a digest always goes to Redis.
func (s *Store) Get(ctx context.Context, key Key) (Config, error) {
	if s.closed.Load() {
		return Config{}, opGet.fail(ErrClosed)
	}
	if config, ok := s.near.get(key); ok {
		s.uses.readConfig(ctx, config.Ref)
		return config, nil
	}
	if err := key.check(); err != nil {
		return Config{}, opGet.fail(err)
	}
	r := &configRead{key: key}
	if err := s.read(ctx, []*configRead{r}); err != nil {
		return Config{}, err
	}
	if r.err == nil {
		s.uses.readConfig(ctx, r.config.Ref)
	}
	return r.config, r.err
}

// GetMany implements ConfigStore. It reads keys that are not in the near cache in batches of 64 MiB
// / Options.MaxConfigBytes (64 by default). A batch takes one round trip (on Cluster one per node,
// concurrently), plus a second if one of its digests refers to overwritten content. Then it loads
// missing configs from the Source, 8 at a time.
func (s *Store) GetMany(ctx context.Context, keys ...Key) (map[Key]Config, error) {
	if s.closed.Load() {
		return nil, opGet.fail(ErrClosed)
	}
	found, uncached, err := s.reader.readNear(keys)
	if err != nil {
		return nil, err
	}

	var errs []error
	batchSize := min(max(maxReadBytes/s.settings.MaxConfigBytes, 1), maxBatch)
	for batch := range slices.Chunk(uncached, batchSize) {
		if err := s.read(ctx, batch); err != nil {
			return nil, err
		}
		for _, r := range batch {
			if r.err == nil {
				found[r.key] = r.config
			} else if !r.absent() {
				errs = append(errs, r.err)
			}
		}
	}
	for _, config := range found {
		s.uses.readConfig(ctx, config.Ref)
	}
	return found, errors.Join(errs...)
}

// maxReadBytes limits how much one pipeline reads, because the whole pipeline shares one timeout.
const maxReadBytes = 64 << 20

// read sets the result of each read of a batch: from Redis, or else from the Source. It returns an error
// only if it affects all keys.
func (s *Store) read(ctx context.Context, batch []*configRead) error {
	missing, err := s.reader.readRedis(ctx, batch)
	if len(missing) > 0 && s.settings.Source != nil {
		s.loader.regenerateAll(ctx, missing)
	}
	return err
}

// Near reports whether the near cache could serve Get for this key now. It does not count as a
// read: it neither extends the config's TTL nor changes metrics.
//
// Programs do not need it: the plugin calls it to decide whether an activity has to wait for Redis.
func (s *Store) Near(key Key) bool {
	return s.near.has(key) && !s.closed.Load()
}

// Set implements ConfigStore. All new configs share one round trip. Unchanged ones take a second,
// which extends their TTL. Overwriting an id with different content takes three more.
//
// Before Set overwrites an id it stores the previous version, so that its refs keep working. It starts
// again if another writer saves the id in between. After five such rounds, or if the Redis user may
// not call EVAL, Set stores the other writer's version one round trip late. Until then, reads of a
// ref to it return ErrNotFound (or call the Source), never different content. If the connection
// breaks at that moment, that version is lost. Use a new id for each version to avoid that.
func (s *Store) Set(ctx context.Context, entries ...Entry) ([]Ref, error) {
	batch, err := s.writer.save(ctx, opSet, entries)
	if err != nil {
		return nil, err
	}
	refs := make([]Ref, len(batch))
	for i, w := range batch {
		refs[i] = w.Ref
	}
	return refs, nil
}

// Add saves the entries whose ids have no config yet, and reports for each entry whether it did.
// Existing configs are left unchanged, including their TTL. Otherwise Add works like Set. If a
// connection broke and the client retried the command, an entry that was added may be reported as
// existing.
func (s *Store) Add(ctx context.Context, entries ...Entry) (added []bool, err error) {
	batch, err := s.writer.save(ctx, opAdd, entries)
	if err != nil {
		return nil, err
	}
	for _, w := range batch {
		added = append(added, w.isNew())
	}
	return added, nil
}

// RefOf returns the ref that Set would return for an entry, and does no I/O. It lets a program whose Source
// has the config start while Redis is unavailable: the first read by the ref saves the config. For an invalid
// entry it returns the same error as Set.
func (s *Store) RefOf(e Entry) (Ref, error) {
	writes, err := s.writer.prepare([]Entry{e})
	if err != nil {
		return Ref{}, err
	}
	return writes[0].Ref, nil
}

// Delete implements ConfigStore, in up to four round trips. If another writer overwrites an id
// concurrently, Delete by a ref may remove that too.
func (s *Store) Delete(ctx context.Context, keys ...Key) (int, error) {
	found, existing, err := s.keys.find(ctx, opDelete, keys)
	if err != nil {
		return 0, err
	}
	versions, err := s.keys.index.versionsOf(ctx, keys, found)
	if err != nil {
		return 0, err
	}
	for _, at := range versions {
		found = append(found, header{at: at, digest: at.Digest})
	}
	err = s.remove(ctx, found)
	for _, key := range keys { // the near cache may have a config that Redis has lost
		s.near.drop(key)
	}
	return existing, err
}

// DeleteWorkflow implements Lifetimes. It is not a transaction. A config that another writer saves
// for the workflow at the same time is either kept and listed, or is removed. If a writer moves a
// config to another workflow at that moment, it may be removed too, without an error for that
// writer.
func (s *Store) DeleteWorkflow(ctx context.Context, workflow string) (int, error) {
	listed, err := s.keys.configsOf(ctx, opDelete, workflow)
	if err != nil {
		return 0, err
	}
	return len(listed.current), s.remove(ctx, slices.Concat(listed.current, listed.previous))
}

// remove deletes configs from Redis and from this process's near cache. The indexes of workflows still list
// them until they would have expired.
func (s *Store) remove(ctx context.Context, configs []header) error {
	for batch := range slices.Chunk(configs, maxBatch) {
		err := s.pipeline(ctx, opDelete, func(p redis.Pipeliner) {
			for _, h := range batch {
				p.Del(ctx, configName(s.space, h.at))
			}
		})

		// Do this even after an error, since Redis may have executed the deletions.
		for _, h := range batch {
			s.near.drop(h.exact())
		}
		if err == nil { // otherwise a retry has to find the versions again
			err = s.keys.index.unlistVersions(ctx, batch)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Scan implements ConfigStore.
func (s *Store) Scan(ctx context.Context, scope Scope) iter.Seq2[Key, error] {
	return func(yield func(Key, error) bool) {
		ids, err := s.keys.scan(ctx, scope)
		if err != nil {
			yield(Key{}, err)
			return
		}
		for _, id := range ids {
			if !strings.HasPrefix(id, scope.Prefix) {
				continue
			}
			if !yield(ID(id), nil) {
				return
			}
		}
	}
}

// Count implements Lifetimes.
func (s *Store) Count(ctx context.Context, scope Scope) (int, error) {
	n := 0
	for _, err := range s.Scan(ctx, scope) {
		if err != nil {
			return 0, err
		}
		n++
	}
	return n, nil
}

// TTL implements Lifetimes.
func (s *Store) TTL(ctx context.Context, key Key) (time.Duration, error) {
	found, _, err := s.keys.find(ctx, opTTL, []Key{key})
	if err != nil {
		return 0, err
	}
	if len(found) == 0 {
		return 0, opTTL.missing(key.ID)
	}
	longest := found[0].left
	for _, h := range found {
		if h.left < 0 { // it never expires
			return h.left, nil
		}
		longest = max(longest, h.left)
	}
	return longest, nil
}

// Extend implements Lifetimes.
func (s *Store) Extend(ctx context.Context, ttl time.Duration, keys ...Key) (int, error) {
	if _, err := s.ttlOrDefault(ttl); err != nil {
		return 0, opExtend.fail(err)
	}
	found, existing, err := s.keys.find(ctx, opExtend, keys)
	if err != nil {
		return 0, err
	}
	return existing, s.keys.extend(ctx, ttl, found)
}

// ExtendWorkflow implements Lifetimes.
func (s *Store) ExtendWorkflow(ctx context.Context, workflow string, ttl time.Duration) (int, error) {
	if _, err := s.ttlOrDefault(ttl); err != nil {
		return 0, opExtend.fail(err)
	}
	listed, err := s.keys.configsOf(ctx, opExtend, workflow)
	if err != nil {
		return 0, err
	}
	all := slices.Concat(listed.current, listed.previous, listed.moved)
	for _, h := range listed.moved { // this workflow's refs may still name the config, so it stays in both indexes
		h.workflow = workflow
		all = append(all, h)
	}
	return len(listed.current), s.keys.extend(ctx, ttl, all)
}

// maxBatch is the maximum number of configs or names in one pipeline.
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
