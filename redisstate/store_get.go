package redisstate

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/internal/stored/envelope"
)

// Get implements ConfigStore. The near cache answers a key with a digest that this process
// has read or saved before, without a request to Redis. A key without a digest always goes to Redis.
func (s *Store) Get(ctx context.Context, key Key) (Config, error) {
	if s.closed.Load() {
		return Config{}, opGet.fail(ErrClosed)
	}
	if c, ok := s.near.Get(nearKey(key)); ok {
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

// GetMany implements ConfigStore. It reads keys that are not in the near cache in batches of 64
// MiB / Options.MaxConfigBytes (64 by default). A batch takes one round trip (on Cluster one per
// node, concurrently), and a second one if a digest in it names overwritten content. Then it
// loads missing configs from the Source, 8 at a time.
func (s *Store) GetMany(ctx context.Context, keys ...Key) (map[Key]Config, error) {
	if s.closed.Load() {
		return nil, opGet.fail(ErrClosed)
	}
	found, uncached, err := s.readNear(keys)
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
	return found, errors.Join(errs...)
}

const (
	// maxReadBytes limits the configs that one pipeline reads, which has to end within one time-out.
	maxReadBytes = 64 << 20
	// parallelLoads is how many configs one GetMany loads from the Source at a time.
	parallelLoads = 8
)

// configRead is one key of Get or GetMany and its result.
type configRead struct {
	key    Key
	config Config
	err    error
}

// absent reports whether the config just does not exist, which is no error for GetMany.
func (r *configRead) absent() bool {
	return errors.Is(r.err, ErrNotFound) && !errors.Is(r.err, ErrSourceMismatch)
}

// readNear checks all keys. It returns the configs that the near cache has, and one read for each other key.
func (s *Store) readNear(keys []Key) (found map[Key]Config, uncached []*configRead, err error) {
	found = make(map[Key]Config, len(keys))
	seen := make(map[Key]bool, len(keys))
	for i, key := range keys {
		if seen[key] {
			continue
		}
		seen[key] = true
		if err := key.check(); err != nil {
			return nil, nil, opGet.failAt("key", i, len(keys), err)
		}
		if c, ok := s.near.Get(nearKey(key)); ok {
			s.extendIfDue(c)
			found[key] = c.Config
		} else {
			uncached = append(uncached, &configRead{key: key})
		}
	}
	return found, uncached, nil
}

// read gives each read of a batch its result: from the current content, else from a previous version,
// else from the Source. It returns an error only if that concerns all keys.
func (s *Store) read(ctx context.Context, batch []*configRead) error {
	if err := s.fetch(ctx, batch, currentContent); err != nil {
		return err
	}

	var notCurrent []*configRead
	for _, r := range batch {
		if r.err != nil && r.key.Digest != "" {
			notCurrent = append(notCurrent, r)
		}
	}
	if len(notCurrent) > 0 {
		if err := s.fetch(ctx, notCurrent, previousVersion); err != nil {
			return err
		}
	}

	var missing []*configRead
	for _, r := range batch {
		switch {
		case r.err == nil:
			s.hits.Inc()
		case errors.Is(r.err, ErrNotFound):
			s.misses.Inc()
			missing = append(missing, r)
		}
	}
	if len(missing) > 0 && s.settings.Source != nil {
		s.regenerateAll(ctx, missing)
	}
	return nil
}

// regenerateAll gives each read the answer of the Source.
func (s *Store) regenerateAll(ctx context.Context, missing []*configRead) {
	var loads errgroup.Group
	loads.SetLimit(parallelLoads)
	for _, r := range missing {
		loads.Go(func() error {
			r.config, r.err = s.regenerate(ctx, r.key)
			return nil
		})
	}
	_ = loads.Wait() // the reads have the errors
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
			name := s.redisKey(at)
			lives[i] = p.PTTL(ctx, name) // first, so that the life is never that of an older value
			values[i] = p.Get(ctx, name)
		}
	})
	if err != nil {
		return err
	}

	for i, r := range batch {
		v, err := s.open(ctx, r.key, from, values[i])
		if from == previousVersion && errors.Is(err, ErrNotFound) {
			continue // r keeps the error of the current content, which says more
		}
		r.err = err
		if err == nil {
			c := s.remember(configOf(r.key.ID, v, s.settings.Codec), v.TTL, lives[i].Val())
			s.extendIfDue(c)
			r.config = c.Config
		}
	}
	return nil
}

// open decodes the reply to a GET, if it has the content that key names.
func (s *Store) open(ctx context.Context, key Key, from place, reply *redis.StringCmd) (envelope.Value, error) {
	raw, err := reply.Bytes()
	if err != nil {
		return envelope.Value{}, opGet.wrapRead(ctx, key.ID, err)
	}

	// The header of a newer format still has the digest, so the digest is compared before that error counts.
	v, err := envelope.DecodeHeader(raw)
	otherContent := key.Digest != "" && key.Digest != toDigest(v.Sum)
	switch {
	case errors.Is(err, ErrCorrupt):
		return v, opGet.fail(err)
	case otherContent && from == previousVersion: // another program wrote it
		return v, opGet.fail(fmt.Errorf("%w: a previous version is stored under the digest of other content", ErrCorrupt))
	case otherContent: // someone has overwritten the id
		return v, opGet.missing(key.ID)
	case err != nil:
		return v, opGet.fail(err)
	}

	if err := v.Open(s.envelope, key.ID); err != nil {
		return v, opGet.fail(err)
	}
	return v, nil
}
