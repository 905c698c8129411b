package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"

	"github.com/compozy/temporal-redis/redisstate"
)

// comparison compares entries with Redis, and writes nothing.
type comparison struct {
	to        *destination
	report    *report
	budget    *budget // counts the entries that a copy would write; may be nil
	overwrite bool    // whether the copy would overwrite entries that differ
}

// compareBatch compares the metadata of a batch one by one, and then its configs together.
func (c comparison) compareBatch(ctx context.Context, batch []entry) error {
	return visitBatch(ctx, batch, c.report, c.compareMetadata, c.compareConfigs)
}

func (c comparison) compareConfigs(ctx context.Context, entries []entry) error {
	var keys []redisstate.Key
	var wanted []redisstate.Config
	for _, e := range entries {
		const noWorkflow = ""
		config, err := redisstate.NewConfig(e.key, noWorkflow, json.RawMessage(e.value))
		if err != nil {
			return err
		}
		if err := c.to.checkSize(config.Size()); err != nil {
			return err
		}
		keys = append(keys, redisstate.ID(e.key))
		wanted = append(wanted, config)
	}

	stored, err := c.to.store.GetMany(ctx, keys...)
	if err != nil {
		return err
	}
	for i, e := range entries {
		config, found := stored[keys[i]]
		result := resultOf(e, found, config.Ref.Digest == wanted[i].Ref.Digest)
		c.report.countConfigs(result)
		c.report.name(e.key, result)
		if err := c.addToBudget(ctx, e, wanted[i].JSON(), result); err != nil {
			return err
		}
	}
	return nil
}

func (c comparison) compareMetadata(ctx context.Context, name string, e entry) error {
	if err := c.to.checkSize(len(e.value)); err != nil {
		return err
	}
	stored, err := c.to.store.Metadata(ctx, name)
	if err != nil && !errors.Is(err, redisstate.ErrNotFound) {
		return err
	}
	result := resultOf(e, err == nil, bytes.Equal(stored, e.value))
	c.report.countMetadata(result)
	c.report.name(e.key, result)
	return c.addToBudget(ctx, e, e.value, result)
}

func (c comparison) addToBudget(ctx context.Context, e entry, value []byte, result counts) error {
	needsWrite := result.Missing > 0 || (result.Different > 0 && c.overwrite)
	if c.budget == nil || !needsWrite {
		return nil
	}
	return c.budget.add(ctx, e, c.to.compressedSize(value))
}

// resultOf returns the counts of one entry that was compared with Redis.
func resultOf(e entry, found, same bool) counts {
	switch {
	case e.hasExpired():
		return counts{}
	case !found:
		return counts{Missing: 1}
	case same:
		return counts{Same: 1}
	}
	return counts{Different: 1}
}
