package redisstate

import (
	"context"
	"errors"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/envelope"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

// configReader reads configs from the near cache and from Redis.
type configReader struct {
	*backend
	near   *nearConfigs
	hits   prometheus.Counter // reads that found the config in Redis
	misses prometheus.Counter // reads that did not
}

func newConfigReader(b *backend, near *nearConfigs) *configReader {
	return &configReader{
		backend: b,
		near:    near,
		hits:    b.metrics.CacheHits.WithLabelValues(telemetry.CacheRedis),
		misses:  b.metrics.CacheMisses.WithLabelValues(telemetry.CacheRedis),
	}
}

// configRead is one key of Get or GetMany and its result.
type configRead struct {
	key    Key
	config Config
	err    error
}

// absent reports whether the config simply does not exist, which is not an error for GetMany.
func (r *configRead) absent() bool {
	return errors.Is(r.err, ErrNotFound) && !errors.Is(r.err, ErrSourceMismatch)
}

// readNear validates all keys. It returns the configs that the near cache has, and one read for
// each other key.
func (cr *configReader) readNear(keys []Key) (found map[Key]Config, uncached []*configRead, err error) {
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
		if config, ok := cr.near.get(key); ok {
			found[key] = config
		} else {
			uncached = append(uncached, &configRead{key: key})
		}
	}
	return found, uncached, nil
}

// readRedis sets the result of each read of a batch: from the current content, or else from a previous
// version. It returns the reads that found nothing usable, and an error only if it affects all keys.
func (cr *configReader) readRedis(ctx context.Context, batch []*configRead) (missing []*configRead, err error) {
	if err := cr.fetch(ctx, batch, currentContent); err != nil {
		return nil, err
	}

	var notCurrent []*configRead
	for _, r := range batch {
		if r.err != nil && r.key.Digest != "" {
			notCurrent = append(notCurrent, r)
		}
	}
	if len(notCurrent) > 0 {
		if err := cr.fetch(ctx, notCurrent, previousVersion); err != nil {
			return nil, err
		}
	}

	for _, r := range batch {
		switch {
		case r.err == nil:
			cr.hits.Inc()
		case errors.Is(r.err, ErrNotFound), errors.Is(r.err, ErrNotEncrypted):
			cr.misses.Inc()
			missing = append(missing, r)
		}
	}
	return missing, nil
}

// location is one of the two Redis keys that may hold the content of a digest.
type location int

const (
	currentContent  location = iota // config:<id>
	previousVersion                 // config:<id>@<digest>
)

// fetch reads a batch from one location.
func (cr *configReader) fetch(ctx context.Context, batch []*configRead, from location) error {
	values := make([]*redis.StringCmd, len(batch))
	ttls := make([]*redis.DurationCmd, len(batch))
	err := cr.pipeline(ctx, opGet, func(p redis.Pipeliner) {
		for i, r := range batch {
			at := ID(r.key.ID)
			if from == previousVersion {
				at = r.key
			}
			name := configName(cr.space, at)
			ttls[i] = p.PTTL(ctx, name) // before GET, so that the TTL never belongs to an older value
			values[i] = p.Get(ctx, name)
		}
	})
	if err != nil {
		return err
	}

	for i, r := range batch {
		v, err := cr.open(ctx, r.key, from, values[i])
		if from == previousVersion && errors.Is(err, ErrNotFound) {
			continue // r keeps the error of the current content, which is more informative
		}
		r.err = err
		if err == nil {
			left := ttls[i].Val()
			if left <= v.TTL && v.TTL < cr.minTTL {
				left = 0 // make the extension due now, because no read has raised the TTL to minTTL yet
			}
			c := cr.near.add(configOf(r.key.ID, v, cr.settings.Codec), max(v.TTL, cr.minTTL), left)
			cr.near.extender.extendIfDue(c)
			r.config = c.Config
		}
	}
	return nil
}

// open decodes the reply to a GET, if it has the content that key identifies.
func (cr *configReader) open(ctx context.Context, key Key, from location, reply *redis.StringCmd) (envelope.Value, error) {
	raw, err := reply.Bytes()
	if err != nil {
		return envelope.Value{}, opGet.wrapRead(ctx, key.ID, err)
	}

	// The header of a newer format still has the digest, so a digest mismatch takes precedence over
	// ErrNewerFormat.
	v, err := envelope.DecodeHeader(raw)
	otherContent := key.Digest != "" && key.Digest != toDigest(v.Sum)
	switch {
	case errors.Is(err, ErrCorrupt):
		return v, opGet.failFor(key.ID, err)
	case otherContent && from == previousVersion: // another program wrote it
		return v, opGet.failFor(key.ID, fmt.Errorf("%w: a previous version is stored under the digest of other content", ErrCorrupt))
	case otherContent: // someone has overwritten the id
		return v, opGet.missing(key.ID)
	case err != nil:
		return v, opGet.failFor(key.ID, err)
	}

	if err := v.Open(cr.envelope, key.ID); err != nil {
		return v, opGet.failFor(key.ID, err)
	}
	return v, nil
}
