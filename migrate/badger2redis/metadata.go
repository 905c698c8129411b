package main

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/compozy/temporal-redis/redisstate"
)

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

// writeMetadata adds metadata that Redis does not have, and else does what --on-conflict says.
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
