package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/redisstate"
)

const (
	// batchEntries and batchBytes bound the entries written in one round trip.
	batchEntries = 256
	batchBytes   = 1 << 20
	// writers is how many batches are written at a time.
	writers = 4
	// metadataPrefix begins the keys of metadata. All other keys are task execution ids.
	metadataPrefix = "metadata:"
)

// migration copies entries into a store.
type migration struct {
	store      *redisstate.Store
	ttl        time.Duration // of entries that do not expire
	maxBytes   int           // of a config, and of metadata
	onConflict string
	dryRun     bool
	verify     bool
	report     *report
}

// run copies all entries of a source. After an error, entries that were written stay.
func (m *migration) run(ctx context.Context, s *source) error {
	group, ctx := errgroup.WithContext(ctx)
	batches := make(chan []entry)
	group.Go(func() error {
		defer close(batches)
		return split(ctx, s, batches)
	})
	for range writers {
		group.Go(func() error { return m.copyAll(ctx, batches) })
	}
	return group.Wait()
}

// split groups the entries into batches.
func split(ctx context.Context, s *source, batches chan<- []entry) error {
	var batch []entry
	size := 0
	for e, err := range s.entries {
		if err != nil {
			return err
		}
		tooLarge := size > 0 && size+len(e.value) > batchBytes // a single entry may be larger
		if len(batch) == batchEntries || tooLarge {
			if err := send(ctx, batches, batch); err != nil {
				return err
			}
			batch, size = nil, 0
		}
		batch = append(batch, e)
		size += len(e.value)
	}
	return send(ctx, batches, batch)
}

func send(ctx context.Context, batches chan<- []entry, batch []entry) error {
	select {
	case batches <- batch:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// copyAll copies batches until there are no more.
func (m *migration) copyAll(ctx context.Context, batches <-chan []entry) error {
	for batch := range batches {
		if err := m.copyBatch(ctx, batch); err != nil {
			return err
		}
		m.report.progress(len(batch))
	}
	return nil
}

// copyBatch copies the metadata of a batch one by one, and then its configs together.
func (m *migration) copyBatch(ctx context.Context, batch []entry) error {
	var configs []redisstate.Entry
	for _, e := range batch {
		ttl := m.ttlOf(e)
		name, isMetadata := strings.CutPrefix(e.key, metadataPrefix)
		switch {
		case e.damaged != nil:
			m.report.reject(e.key, e.damaged)
		case ttl <= 0: // it has expired since it was read
		case isMetadata:
			if err := m.copyMetadata(ctx, name, e.value, ttl); err != nil {
				return err
			}
		default:
			configs = append(configs, redisstate.Entry{ID: name, Value: json.RawMessage(e.value), TTL: ttl})
		}
	}
	return m.copyConfigs(ctx, configs)
}

// ttlOf returns the time to live that an entry gets in Redis.
func (m *migration) ttlOf(e entry) time.Duration {
	if e.expires.IsZero() {
		return m.ttl
	}
	return time.Until(e.expires).Truncate(time.Millisecond)
}

// checkSize refuses what the store would refuse, so that a dry run finds it too.
func (m *migration) checkSize(size int) error {
	if size > m.maxBytes {
		return fmt.Errorf("%w: %d bytes; raise REDIS_MAX_CONFIG_BYTES (%d) here and for the workers", redisstate.ErrTooLarge, size, m.maxBytes)
	}
	return nil
}

// isInvalid reports whether err is about an entry, which the migration then leaves out, and not about Redis.
func isInvalid(err error) bool {
	return errors.Is(err, redisstate.ErrInvalidValue) || errors.Is(err, redisstate.ErrInvalidKey) || errors.Is(err, redisstate.ErrTooLarge)
}

var errConflict = errors.New("an entry is in Redis already")

// conflict returns the error of --on-conflict fail.
func conflict(key string) error {
	return fmt.Errorf("%w: %q; --on-conflict skip leaves such entries, and overwrite replaces them", errConflict, key)
}
