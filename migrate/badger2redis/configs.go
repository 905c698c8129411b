package main

import (
	"context"

	"github.com/compozy/temporal-redis/redisstate"
)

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

// writeConfigs adds the configs that Redis does not have, and treats the others as --on-conflict says.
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
