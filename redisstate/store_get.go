package redisstate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/internal/nearcache"
	"github.com/compozy/temporal-redis/internal/stored/envelope"
)

// Get implements ConfigStore. The near cache answers a key with a digest that this process
// has read or saved before, without a request to Redis. A key without a digest always goes to Redis.
func (s *Store) Get(ctx context.Context, key Key) (Config, error) {
	if s.closed.Load() {
		return Config{}, opGet.fail(ErrClosed)
	}
	if c, ok := s.near.Get(near(key)); ok {
		s.extendIfDue(c)
		return c.Config, nil
	}
	if err := key.check(); err != nil {
		return Config{}, opGet.fail(err)
	}
	r := &configRead{key: key}
	if err := s.read(ctx, []*configRead{r}); err != nil {
		return Config{}, err
	}
	return r.config, r.err
}

// near returns the key of a config in the near cache.
func near(key Key) nearcache.Key { return nearcache.Key{ID: key.ID, Digest: string(key.Digest)} }

// Near reports whether the near cache could answer Get for this key now. It does not count
// as a read: it neither extends the config's life nor changes metrics.
func (s *Store) Near(key Key) bool {
	_, found := s.near.Find(near(key))
	return found && !s.closed.Load()
}

// GetMany implements ConfigStore. It reads keys that are not in the near cache in batches of 64
// MiB / Options.MaxConfigBytes (64 by default). A batch takes one round trip (on Cluster one per
// node, concurrently), and a second one if a digest in it names overwritten content. Then it
// loads missing configs from the Source, 8 at a time.
func (s *Store) GetMany(ctx context.Context, keys ...Key) (map[Key]Config, error) {
	if s.closed.Load() {
		return nil, opGet.fail(ErrClosed)
	}
	found := make(map[Key]Config, len(keys))
	wanted, err := s.uncached(keys, found)
	if err != nil {
		return nil, err
	}
	var errs []error
	batchSize := min(max(maxReadBytes/s.settings.MaxConfigBytes, 1), maxBatch)
	for batch := range slices.Chunk(wanted, batchSize) {
		if err := s.read(ctx, batch); err != nil {
			return nil, err
		}
		for _, r := range batch {
			switch {
			case r.err == nil:
				found[r.key] = r.config
			case !errors.Is(r.err, ErrNotFound) || errors.Is(r.err, ErrSourceMismatch):
				errs = append(errs, r.err)
			}
		}
	}
	return found, errors.Join(errs...)
}

const (
	// maxBatch is the largest number of commands with small replies in one pipeline.
	maxBatch = 1000
	// maxReadBytes limits the configs that one pipeline reads, which has to end within one time-out.
	maxReadBytes = 64 << 20
	// sourceParallel is how many loads one GetMany runs at a time.
	sourceParallel = 8
)

// configRead is one key of Get or GetMany and its result.
type configRead struct {
	key    Key
	config Config
	err    error
}

// uncached checks all keys. It adds those in the near cache to found and returns the
// others, each once.
func (s *Store) uncached(keys []Key, found map[Key]Config) (rest []*configRead, err error) {
	seen := make(map[Key]bool, len(keys))
	for i, key := range keys {
		if seen[key] {
			continue
		}
		seen[key] = true
		if err := key.check(); err != nil {
			return nil, opGet.failAt("key", i, len(keys), err)
		}
		if c, ok := s.near.Get(near(key)); ok {
			s.extendIfDue(c)
			found[key] = c.Config
		} else {
			rest = append(rest, &configRead{key: key})
		}
	}
	return rest, nil
}

// read reads a batch: current contents, then previous versions for the digests that are not
// current, then what Redis does not have from the Source. The result is only an error that concerns
// all keys; others are in the batch.
func (s *Store) read(ctx context.Context, batch []*configRead) error {
	if err := s.fetch(ctx, batch, currentContent); err != nil {
		return err
	}
	var previous []*configRead
	for _, r := range batch {
		if r.err != nil && r.key.Digest != "" {
			previous = append(previous, r)
		}
	}
	if len(previous) > 0 {
		if err := s.fetch(ctx, previous, previousVersion); err != nil {
			return err
		}
	}
	var loads errgroup.Group
	loads.SetLimit(sourceParallel)
	for _, r := range batch {
		switch {
		case r.err == nil:
			s.hits.Inc()
		case errors.Is(r.err, ErrNotFound):
			s.misses.Inc()
			if s.settings.Source != nil {
				loads.Go(func() error {
					r.config, r.err = s.regenerate(ctx, r.key)
					return nil
				})
			}
		}
	}
	return loads.Wait()
}

// place is one of the two keys of Redis that may hold the content of a digest.
type place int

const (
	currentContent  place = iota // config:<id>
	previousVersion              // config:<id>@<digest>
)

// fetch reads a batch from one place.
func (s *Store) fetch(ctx context.Context, batch []*configRead, from place) error {
	values := make([]*redis.StringCmd, len(batch))
	lives := make([]*redis.DurationCmd, len(batch))
	err := s.pipeline(ctx, opGet, func(p redis.Pipeliner) {
		for i, r := range batch {
			at := ID(r.key.ID)
			if from == previousVersion {
				at = r.key
			}
			name := s.name(at)
			lives[i] = p.PTTL(ctx, name) // first, so that the life is never that of an older value
			values[i] = p.Get(ctx, name)
		}
	})
	if err != nil {
		return err
	}
	for i, r := range batch {
		c, err := s.decode(ctx, r.key, from, values[i], lives[i].Val())
		switch {
		case err == nil:
			s.extendIfDue(c)
			r.config, r.err = c.Config, nil
		case from == currentContent || !errors.Is(err, ErrNotFound): // else the error of the current content says more
			r.err = err
		}
	}
	return nil
}

// decode decodes a stored config and adds it to the near cache.
func (s *Store) decode(ctx context.Context, key Key, from place, reply *redis.StringCmd, left time.Duration) (*cachedConfig, error) {
	raw, err := reply.Bytes()
	if err != nil {
		return nil, opGet.wrap(ctx, key.ID, err)
	}
	v, err := envelope.DecodeHeader(raw)
	otherContent := key.Digest != "" && key.Digest != toDigest(v.Sum)
	switch {
	case errors.Is(err, ErrCorrupt):
		return nil, opGet.fail(err)
	case otherContent && from == previousVersion: // another program wrote it
		return nil, opGet.fail(fmt.Errorf("%w: a previous version is stored under the digest of other content", ErrCorrupt))
	case otherContent: // the id was overwritten, by content that need not be readable
		return nil, opGet.missing(key.ID, nil)
	case err != nil:
		return nil, opGet.fail(err)
	}
	if err := v.Open(s.envelope, key.ID); err != nil {
		return nil, opGet.fail(err)
	}
	return s.remember(configOf(key.ID, v, s.settings.Codec), v.TTL, left), nil
}

// remember adds a config to the near cache. If that has the content already, its decoded values stay.
func (s *Store) remember(config Config, ttl, left time.Duration) *cachedConfig {
	c := &cachedConfig{Config: config, ttl: ttl}
	if known, ok := s.near.Find(near(c.Ref.Key())); ok {
		c.content = known.content
	}
	s.schedule(c, left)
	s.near.Add(near(c.Ref.Key()), c)
	return c
}

// name returns the key of Redis that holds the current content of an id or, with a digest, a previous
// version.
func (s *Store) name(at Key) string {
	if at.Digest == "" {
		return s.space.Config(at.ID)
	}
	return s.space.ConfigAt(at.ID, string(at.Digest))
}
