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
	// batchEntries and batchBytes bound the entries written in one round trip.
	batchEntries = 256
	batchBytes   = 1 << 20
	// writers is how many batches are written at a time.
	writers = 4
	// metadataPrefix begins the keys of metadata. All other keys are task execution ids.
	metadataPrefix = "metadata:"
)

// Values of --on-conflict: what to do with a key that Redis has already.
const (
	skip      = "skip"
	overwrite = "overwrite"
	failing   = "fail"
)

// migration copies entries into a store.
type migration struct {
	store      *redisstate.Store
	ttl        time.Duration // of entries that do not expire
	maxBytes   int           // of a config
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
		group.Go(func() error {
			for batch := range batches {
				if err := m.copy(ctx, batch); err != nil {
					return err
				}
				m.report.progress(len(batch))
			}
			return nil
		})
	}
	return group.Wait()
}

// split groups the entries into batches.
func split(ctx context.Context, s *source, batches chan<- []entry) error {
	var batch []entry
	size := 0
	send := func() error {
		select {
		case batches <- batch:
			batch, size = nil, 0
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	for e, err := range s.entries {
		if err != nil {
			return err
		}
		if len(batch) == batchEntries || size > 0 && size+len(e.value) > batchBytes {
			if err := send(); err != nil {
				return err
			}
		}
		batch = append(batch, e)
		size += len(e.value)
	}
	return send()
}

// copy writes one batch.
func (m *migration) copy(ctx context.Context, batch []entry) error {
	var configs []redisstate.Entry
	for _, e := range batch {
		ttl := m.ttl
		if !e.expires.IsZero() {
			ttl = time.Until(e.expires).Truncate(time.Millisecond)
		}
		name, isMetadata := strings.CutPrefix(string(e.key), metadataPrefix)
		switch {
		case e.damaged != nil:
			m.report.reject(e.key, e.damaged)
		case ttl <= 0: // expired since it was read
		case isMetadata:
			if err := m.metadata(ctx, e.key, name, e.value, ttl); err != nil {
				return err
			}
		default:
			configs = append(configs, redisstate.Entry{ID: name, Value: json.RawMessage(e.value), TTL: ttl})
		}
	}
	return m.configs(ctx, configs)
}

// configs writes configs, in one round trip if all are valid, else one by one.
func (m *migration) configs(ctx context.Context, entries []redisstate.Entry) error {
	if len(entries) == 0 {
		return nil
	}
	err := m.writeValid(ctx, entries)
	if !isInvalid(err) {
		return err
	}
	if len(entries) == 1 {
		m.report.reject([]byte(entries[0].ID), err)
		return nil
	}
	for i := range entries { // Add wrote nothing
		if err := m.configs(ctx, entries[i:i+1]); err != nil {
			return err
		}
	}
	return nil
}

// isInvalid reports whether err is about an entry and not about Redis.
func isInvalid(err error) bool {
	return errors.Is(err, redisstate.ErrInvalidValue) || errors.Is(err, redisstate.ErrInvalidKey) || errors.Is(err, redisstate.ErrTooLarge)
}

func (m *migration) writeValid(ctx context.Context, entries []redisstate.Entry) error {
	if m.dryRun {
		return m.compareConfigs(ctx, entries)
	}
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
	counts := &m.report.Configs
	m.report.count(func() { counts.Copied += len(entries) - len(existing) })
	if len(existing) > 0 {
		switch m.onConflict {
		case failing:
			return conflict(existing[0].ID)
		case overwrite:
			if _, err := m.store.Set(ctx, existing...); err != nil {
				return err
			}
			m.report.count(func() { counts.Overwritten += len(existing) })
		default:
			m.report.count(func() { counts.Skipped += len(existing) })
		}
	}
	if m.verify {
		return m.compareConfigs(ctx, entries)
	}
	return nil
}

func conflict(key string) error {
	return fmt.Errorf("%w: %q; --on-conflict skip leaves such entries, and overwrite replaces them", errConflict, key)
}

var errConflict = errors.New("an entry is in Redis already")

// compareConfigs reads configs from Redis and counts whether they are equal to the entries.
func (m *migration) compareConfigs(ctx context.Context, entries []redisstate.Entry) error {
	want := make([]redisstate.Config, len(entries))
	keys := make([]redisstate.Key, len(entries))
	for i, e := range entries {
		var err error
		want[i], err = redisstate.NewConfig(e.ID, "", e.Value)
		if err != nil {
			return err
		}
		if err := m.checkSize(want[i].Size()); err != nil {
			return err
		}
		keys[i] = redisstate.ID(e.ID)
	}
	found, err := m.store.GetMany(ctx, keys...)
	if err != nil {
		return err
	}
	m.report.count(func() {
		for i, key := range keys {
			config, ok := found[key]
			m.report.Configs.compared(ok, config.Ref.Digest == want[i].Ref.Digest)
		}
	})
	return nil
}

// metadata writes metadata byte for byte.
func (m *migration) metadata(ctx context.Context, key []byte, name string, data []byte, ttl time.Duration) error {
	if err := m.checkSize(len(data)); err != nil {
		m.report.reject(key, err)
		return nil
	}
	counts := &m.report.Metadata
	if !m.dryRun {
		added, err := m.store.AddMetadata(ctx, name, data, ttl)
		switch {
		case isInvalid(err):
			m.report.reject(key, err)
			return nil
		case err != nil:
			return err
		case added:
			m.report.count(func() { counts.Copied++ })
		case m.onConflict == failing:
			return conflict(string(key))
		case m.onConflict == overwrite:
			if err := m.store.SetMetadata(ctx, name, data, ttl); err != nil {
				return err
			}
			m.report.count(func() { counts.Overwritten++ })
		default:
			m.report.count(func() { counts.Skipped++ })
		}
	}
	if !m.dryRun && !m.verify {
		return nil
	}
	found, err := m.store.Metadata(ctx, name)
	switch {
	case isInvalid(err):
		m.report.reject(key, err)
		return nil
	case err != nil && !errors.Is(err, redisstate.ErrNotFound):
		return err
	}
	m.report.count(func() { counts.compared(err == nil, bytes.Equal(found, data)) })
	return nil
}

// checkSize refuses what the store would refuse, so that a dry run finds it too.
func (m *migration) checkSize(size int) error {
	if size > m.maxBytes {
		return fmt.Errorf("%w: %d bytes; raise REDIS_MAX_CONFIG_BYTES (%d) here and for the workers", redisstate.ErrTooLarge, size, m.maxBytes)
	}
	return nil
}
