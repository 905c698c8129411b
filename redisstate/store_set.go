package redisstate

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"reflect"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/stored/envelope"
)

// Set implements ConfigStore. New configs take one round trip together, and unchanged ones a second
// one, which extends their time to live. An id that has other content takes three more.
//
// Before Set overwrites an id it stores the previous version, for its refs. If another writer saves
// the id in between, Set stores that writer's version one round trip late. Until then, reads of a
// ref to it return ErrNotFound (or ask the Source), never other content. If the connection breaks at
// that moment, that version is lost. To avoid this, use a new id for each content.
func (s *Store) Set(ctx context.Context, entries ...Entry) ([]Ref, error) {
	batch, err := s.save(ctx, opSet, entries)
	if err != nil {
		return nil, err
	}
	refs := make([]Ref, len(batch))
	for i, w := range batch {
		refs[i] = w.Ref
	}
	return refs, nil
}

// Add saves the entries whose ids have no config yet, and reports for each entry whether it
// did. Existing configs stay as they are, and do not live longer. Otherwise Add works like Set. If a
// connection broke and the client repeated the command, an entry that was added may be reported as
// existing.
func (s *Store) Add(ctx context.Context, entries ...Entry) (added []bool, err error) {
	batch, err := s.save(ctx, opAdd, entries)
	if err != nil {
		return nil, err
	}
	for _, w := range batch {
		added = append(added, w.isNew())
	}
	return added, nil
}

// RefOf returns the ref that Set would return for an entry, and does no I/O. With it, a program whose
// Source has the config can begin while Redis is away: the first read by the ref saves the config.
// Errors: those of Set for an invalid entry.
func (s *Store) RefOf(e Entry) (Ref, error) {
	writes, err := s.prepare([]Entry{e})
	if err != nil {
		return Ref{}, err
	}
	return writes[0].Ref, nil
}

// save writes entries, and adds what it saved to the near cache.
func (s *Store) save(ctx context.Context, op operation, entries []Entry) ([]*configWrite, error) {
	all, err := s.prepare(entries)
	if err != nil {
		return nil, err
	}
	rest := all
	for len(rest) > 0 {
		part := nextPipeline(rest)
		if err := s.savePart(ctx, op, part); err != nil {
			return nil, err
		}
		rest = rest[len(part):]
	}
	return all, nil
}

// savePart writes what fits into one pipeline. op is opSet or opAdd; only the former overwrites.
func (s *Store) savePart(ctx context.Context, op operation, part []*configWrite) error {
	if err := s.create(ctx, op, part); err != nil {
		return err
	}

	var existing []*configWrite
	for _, w := range part {
		if !w.isNew() {
			existing = append(existing, w)
		}
	}
	if op == opSet && len(existing) > 0 {
		if err := s.overwrite(ctx, existing); err != nil {
			return err
		}
	}

	for _, w := range part {
		if op == opSet || w.isNew() {
			s.remember(w.Config, w.value.TTL, w.value.TTL)
		}
	}
	return nil
}

// configWrite is an entry of Set or Add on its way into Redis.
type configWrite struct {
	Config
	value envelope.Value
	raw   []byte           // value, encoded
	reply *redis.StringCmd // to the last SET of the id: what the id had before
}

// isNew reports whether the id had no content.
func (w *configWrite) isNew() bool { return errors.Is(w.reply.Err(), redis.Nil) }

// prepare checks and encodes all entries, before anything is written.
func (s *Store) prepare(entries []Entry) ([]*configWrite, error) {
	var errs []error
	batch := make([]*configWrite, len(entries))
	for i, e := range entries {
		w, err := s.prepareEntry(e)
		if err != nil {
			errs = append(errs, opSet.failAt("entry", i, len(entries), err))
		}
		batch[i] = w
	}
	return batch, errors.Join(errs...)
}

func (s *Store) prepareEntry(e Entry) (*configWrite, error) {
	if err := errors.Join(checkID("config id", e.ID), checkWorkflow(e.Workflow)); err != nil {
		return nil, err
	}
	ttl, err := s.ttlOrDefault(e.TTL)
	if err != nil {
		return nil, err
	}
	if isNilPointer(e.Value) { // readers would decode it into an empty config
		return nil, fmt.Errorf("%w: %T is nil; give it a value", ErrInvalidValue, e.Value)
	}
	payload, err := s.encode(e.Value)
	if err != nil {
		return nil, err
	}
	v := envelope.Value{Sum: sha256.Sum256(payload), TTL: ttl, Workflow: e.Workflow, Payload: payload}
	return &configWrite{
		Config: configOf(e.ID, v, s.settings.Codec),
		value:  v,
		raw:    v.Encode(s.envelope, e.ID),
	}, nil
}

func isNilPointer(value any) bool {
	v := reflect.ValueOf(value)
	return v.Kind() == reflect.Pointer && v.IsNil()
}

// maxWriteBytes limits the configs that one pipeline writes, so that a slow network sends them within
// one time-out.
const maxWriteBytes = 8 << 20

// nextPipeline returns the first writes, as many as go into one pipeline. An id occurs there only once, so
// that its last entry wins.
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

// create writes the ids that have no content yet. For the others, the replies contain what they have.
// It adds all ids to their indexes.
func (s *Store) create(ctx context.Context, op operation, batch []*configWrite) error {
	return s.pipeline(ctx, op, func(p redis.Pipeliner) {
		for _, w := range batch {
			s.write(ctx, p, w, "px", w.value.TTL.Milliseconds(), "nx")
		}
	})
}

// write queues the commands that add a config to its index and save it under its id. options are those of SET.
func (s *Store) write(ctx context.Context, p redis.Pipeliner, w *configWrite, options ...any) {
	s.addToIndex(ctx, p, w.value.Workflow, ID(w.Ref.ID), w.value.TTL)
	args := append([]any{"set", s.space.Config(w.Ref.ID), w.raw, "get"}, options...)
	w.reply = redis.NewStringCmd(ctx, args...)
	_ = p.Process(ctx, w.reply) // a pipeline only queues it
}
