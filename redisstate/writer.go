package redisstate

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"reflect"
	"sync/atomic"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/envelope"
	"github.com/compozy/temporal-redis/internal/memory"
)

// configWriter writes configs to Redis, lists them in their workflows' indexes, and adds them to the
// near cache. writer_overwrite.go handles ids that already have content.
type configWriter struct {
	*backend
	index *workflowIndex
	near  *nearConfigs
	uses  *useReporter

	lacksScripts atomic.Bool // Redis has rejected replace.lua
}

// configWrite is a pending write of one entry of Set or Add.
type configWrite struct {
	Config
	value envelope.Value
	raw   []byte           // value as it is stored in Redis
	reply *redis.StringCmd // reply to the last SET: the id's previous value
}

// isNew reports whether the id had no content.
func (w *configWrite) isNew() bool { return errors.Is(w.reply.Err(), redis.Nil) }

// save writes entries, and adds what it saved to the near cache.
func (cw *configWriter) save(ctx context.Context, op operation, entries []Entry) ([]*configWrite, error) {
	all, err := cw.prepare(entries)
	if err != nil {
		return nil, err
	}
	rest := all
	for len(rest) > 0 {
		part := nextPipeline(rest)
		if err := cw.savePart(ctx, op, part); err != nil {
			return nil, err
		}
		rest = rest[len(part):]
	}
	return all, nil
}

// savePart writes what fits into one pipeline. op is opSet, which overwrites, or opAdd, which does not.
func (cw *configWriter) savePart(ctx context.Context, op operation, part []*configWrite) error {
	for round, pending := 1, part; len(pending) > 0; round++ {
		err := cw.create(ctx, op, pending)
		if err != nil {
			return err
		}
		if op != opSet {
			break
		}
		pending, err = cw.overwrite(ctx, pending, round <= maxGuardedRounds && !cw.lacksScripts.Load())
		if err != nil {
			return err
		}
	}

	for _, w := range part {
		if op == opSet || w.isNew() {
			cw.near.add(w.Config, w.value.TTL, w.value.TTL)
		}
	}
	return nil
}

// prepare validates and encodes all entries before anything is written.
func (cw *configWriter) prepare(entries []Entry) ([]*configWrite, error) {
	var errs []error
	batch := make([]*configWrite, len(entries))
	for i, e := range entries {
		w, err := cw.prepareEntry(e)
		if err != nil {
			errs = append(errs, opSet.failAt("entry", i, len(entries), err))
		}
		batch[i] = w
	}
	return batch, errors.Join(errs...)
}

func (cw *configWriter) prepareEntry(e Entry) (*configWrite, error) {
	if err := errors.Join(checkID("config id", e.ID), checkWorkflow(e.Workflow)); err != nil {
		return nil, err
	}
	ttl, err := cw.ttlOrDefault(e.TTL)
	if err != nil {
		return nil, err
	}
	if isNilPointer(e.Value) { // readers would decode it into an empty config
		return nil, fmt.Errorf("%w: %T is nil; give it a value", ErrInvalidValue, e.Value)
	}
	payload, err := cw.encode(e.Value)
	if err != nil {
		return nil, err
	}
	v := envelope.Value{Sum: sha256.Sum256(payload), TTL: ttl, Workflow: e.Workflow, Payload: payload}
	return &configWrite{
		Config: configOf(e.ID, v, cw.settings.Codec),
		value:  v,
		raw:    v.Encode(cw.envelope, e.ID),
	}, nil
}

func isNilPointer(value any) bool {
	v := reflect.ValueOf(value)
	return v.Kind() == reflect.Pointer && v.IsNil()
}

// maxWriteBytes limits how much one pipeline writes, so that it finishes within one timeout even on
// a slow network.
const maxWriteBytes = 8 << 20

// nextPipeline returns the longest prefix of writes that fits in one pipeline. An id appears at
// most once per pipeline, so that its last entry wins.
func nextPipeline(writes []*configWrite) []*configWrite {
	size := 0
	seen := make(map[string]bool)
	for i, w := range writes {
		size += len(w.raw)
		tooLarge := size > maxWriteBytes && i > 0 // the first one always fits
		if i == maxBatch || tooLarge || seen[w.Ref.ID] {
			return writes[:i]
		}
		seen[w.Ref.ID] = true
	}
	return writes
}

// create writes the ids that have no content yet. For the others, the replies contain the existing
// value. It adds all ids to their indexes, and records their uses.
func (cw *configWriter) create(ctx context.Context, op operation, batch []*configWrite) error {
	values := make([]memory.Write, len(batch))
	for i, w := range batch {
		values[i] = memory.Write{Key: cw.space.Config(w.Ref.ID), Bytes: len(w.raw)}
	}
	return cw.store(ctx, op, cw.client.Pipelined, values, func(p redis.Pipeliner) {
		for _, w := range batch {
			cw.write(ctx, p, w, "px", w.value.TTL.Milliseconds(), "nx")
		}
		cw.uses.queueConfigs(ctx, p, batch)
	})
}

// write queues the commands that add a config to its index and save it under its id. options are added to the
// SET command.
func (cw *configWriter) write(ctx context.Context, p redis.Pipeliner, w *configWrite, options ...any) {
	cw.index.add(ctx, p, w.value.Workflow, ID(w.Ref.ID), w.value.TTL)
	args := append([]any{"set", cw.space.Config(w.Ref.ID), w.raw, "get"}, options...)
	w.reply = redis.NewStringCmd(ctx, args...)
	_ = p.Process(ctx, w.reply) // a pipeline only queues it
}
