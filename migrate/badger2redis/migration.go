package main

import (
	"bytes"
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
	// batchEntries and batchBytes limit the entries written in one round trip.
	batchEntries = 256
	batchBytes   = 1 << 20
	// writers is how many batches are written at a time.
	writers = 4
	// metadataPrefix starts metadata keys. All other keys are task execution ids.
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

// run copies all entries of a source. After an error, entries that were already written are kept.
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

// copyConfigs copies configs together. If one is invalid, the store writes none; then copyConfigs copies them
// one by one, and reports the invalid ones.
func (m *migration) copyConfigs(ctx context.Context, entries []redisstate.Entry) error {
	if len(entries) == 0 {
		return nil
	}
	err := m.writeAndCompareConfigs(ctx, entries)
	if !isInvalid(err) {
		return err
	}

	for _, e := range entries {
		err := m.writeAndCompareConfigs(ctx, []redisstate.Entry{e})
		if isInvalid(err) {
			m.report.reject(e.ID, err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// writeAndCompareConfigs does what the flags ask for: a dry run only compares, and --verify does both.
func (m *migration) writeAndCompareConfigs(ctx context.Context, entries []redisstate.Entry) error {
	if !m.dryRun {
		if err := m.writeConfigs(ctx, entries); err != nil {
			return err
		}
	}
	if m.dryRun || m.verify {
		return m.compareConfigs(ctx, entries)
	}
	return nil
}

// writeConfigs adds the configs that Redis does not have, and handles the others according to --on-conflict.
func (m *migration) writeConfigs(ctx context.Context, entries []redisstate.Entry) error {
	added, err := m.store.Add(ctx, entries...)
	if err != nil {
		return err
	}
	var existing []redisstate.Entry
	for i, e := range entries {
		if !added[i] {
			existing = append(existing, e)
		}
	}
	m.report.countConfigs(counts{Copied: len(entries) - len(existing)})
	if len(existing) == 0 {
		return nil
	}

	switch m.onConflict {
	case onConflictFail:
		return conflict(existing[0].ID)
	case onConflictOverwrite:
		if _, err := m.store.Set(ctx, existing...); err != nil {
			return err
		}
		m.report.countConfigs(counts{Overwritten: len(existing)})
	case onConflictSkip:
		m.report.countConfigs(counts{Skipped: len(existing)})
	}
	return nil
}

// compareConfigs reads configs from Redis, and counts whether they are equal to the entries.
func (m *migration) compareConfigs(ctx context.Context, entries []redisstate.Entry) error {
	var keys []redisstate.Key
	var wanted []redisstate.Ref
	for _, e := range entries {
		const noWorkflow = ""
		config, err := redisstate.NewConfig(e.ID, noWorkflow, e.Value)
		if err != nil {
			return err
		}
		if err := m.checkSize(config.Size()); err != nil {
			return err
		}
		keys = append(keys, redisstate.ID(e.ID))
		wanted = append(wanted, config.Ref)
	}

	stored, err := m.store.GetMany(ctx, keys...)
	if err != nil {
		return err
	}
	for i, key := range keys {
		config, found := stored[key]
		same := config.Ref.Digest == wanted[i].Digest
		m.report.countConfigs(comparison(found, same))
	}
	return nil
}

// copyMetadata copies metadata byte for byte, or reports it as invalid.
func (m *migration) copyMetadata(ctx context.Context, name string, data []byte, ttl time.Duration) error {
	err := m.writeAndCompareMetadata(ctx, name, data, ttl)
	if isInvalid(err) {
		m.report.reject(metadataPrefix+name, err)
		return nil
	}
	return err
}

// writeAndCompareMetadata does what the flags ask for: a dry run only compares, and --verify does both.
func (m *migration) writeAndCompareMetadata(ctx context.Context, name string, data []byte, ttl time.Duration) error {
	if err := m.checkSize(len(data)); err != nil {
		return err
	}
	if !m.dryRun {
		if err := m.writeMetadata(ctx, name, data, ttl); err != nil {
			return err
		}
	}
	if m.dryRun || m.verify {
		return m.compareMetadata(ctx, name, data)
	}
	return nil
}

// writeMetadata adds metadata that Redis does not have, and otherwise follows --on-conflict.
func (m *migration) writeMetadata(ctx context.Context, name string, data []byte, ttl time.Duration) error {
	added, err := m.store.AddMetadata(ctx, name, data, ttl)
	if err != nil {
		return err
	}
	if added {
		m.report.countMetadata(counts{Copied: 1})
		return nil
	}

	switch m.onConflict {
	case onConflictFail:
		return conflict(metadataPrefix + name)
	case onConflictOverwrite:
		if err := m.store.SetMetadata(ctx, name, data, ttl); err != nil {
			return err
		}
		m.report.countMetadata(counts{Overwritten: 1})
	case onConflictSkip:
		m.report.countMetadata(counts{Skipped: 1})
	}
	return nil
}

// compareMetadata reads metadata from Redis, and counts whether it is equal to data.
func (m *migration) compareMetadata(ctx context.Context, name string, data []byte) error {
	stored, err := m.store.Metadata(ctx, name)
	if err != nil && !errors.Is(err, redisstate.ErrNotFound) {
		return err
	}
	found := err == nil
	m.report.countMetadata(comparison(found, bytes.Equal(stored, data)))
	return nil
}

// ttlOf returns the TTL that an entry gets in Redis.
func (m *migration) ttlOf(e entry) time.Duration {
	if e.expires.IsZero() {
		return m.ttl
	}
	return time.Until(e.expires).Truncate(time.Millisecond)
}

// checkSize rejects what the store would reject, so that a dry run finds it too.
func (m *migration) checkSize(size int) error {
	if size > m.maxBytes {
		return fmt.Errorf("%w: %d bytes; raise REDIS_MAX_CONFIG_BYTES (%d) here and for the workers", redisstate.ErrTooLarge, size, m.maxBytes)
	}
	return nil
}

// isInvalid reports whether err is about an entry, which the migration then rejects, rather than about Redis.
func isInvalid(err error) bool {
	return errors.Is(err, redisstate.ErrInvalidValue) || errors.Is(err, redisstate.ErrInvalidKey) || errors.Is(err, redisstate.ErrTooLarge)
}

var errConflict = errors.New("an entry already exists in Redis")

// conflict returns the error of --on-conflict fail.
func conflict(key string) error {
	return fmt.Errorf("%w: %q; use --on-conflict skip to keep existing entries, or overwrite to replace them", errConflict, key)
}
