package redisstate

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/batch"
	"github.com/compozy/temporal-redis/internal/stored/envelope"
)

// When an id gets other content, its previous version moves to a key that contains the digest,
// where its refs find it.

// overwrite finishes the writes of a batch whose ids had content before.
func (s *Store) overwrite(ctx context.Context, batch []*configWrite) error {
	var changed []*configWrite
	var ids []string
	err := s.pipeline(ctx, opSet, func(p redis.Pipeliner) {
		changed, ids = nil, nil
		for _, w := range batch {
			raw, err := w.had.Bytes()
			if err != nil { // the id was new
				continue
			}
			mustWrite := s.preserve(ctx, p, w, raw)
			if mustWrite {
				changed = append(changed, w)
				ids = append(ids, w.Ref.ID)
				w.kept = raw
			}
		}
	})
	if err != nil || len(changed) == 0 {
		return err
	}
	err = s.pipeline(ctx, opSet, func(p redis.Pipeliner) {
		for _, w := range changed {
			s.write(ctx, p, w)
		}
	})
	s.announce(ctx, ids...) // also after an error, since the writes may have been executed
	if err != nil {
		return err
	}
	return s.pipeline(ctx, opSet, func(p redis.Pipeliner) { // for versions that other writers saved in between
		for _, w := range changed {
			if raw, err := w.had.Bytes(); err == nil && !bytes.Equal(raw, w.kept) {
				s.preserve(ctx, p, w, raw)
			}
		}
	})
}

// preserve compares a write with what its id had. It keeps other content as a previous version, and extends
// unchanged content. It reports whether the id has to be written.
func (s *Store) preserve(ctx context.Context, p redis.Pipeliner, w *configWrite, raw []byte) bool {
	old, err := envelope.DecodeHeader(raw)
	if err == nil {
		err = old.Open(s.envelope, w.Ref.ID)
	}
	life := max(old.TTL, w.left.Val()) // Extend may let a config live longer than its time to live
	switch {
	case errors.Is(err, ErrCorrupt): // so useless for refs
	case old.Sum != w.value.Sum: // it may be readable for others, who have the key or a newer release
		s.keep(ctx, p, Key{w.Ref.ID, toDigest(old.Sum)}, old, raw, life)
	case err == nil && s.envelope.Current(old) && old.Workflow == w.value.Workflow && w.value.TTL <= old.TTL:
		p.Do(ctx, "pexpire", s.space.Config(w.Ref.ID), w.value.TTL.Milliseconds(), "gt")
		return false
	default: // the same content, which never lives shorter than before
		w.value.TTL = max(w.value.TTL, old.TTL)
		w.life = max(w.life, life)
		w.raw = w.value.Encode(s.envelope, w.Ref.ID)
	}
	return true
}

// keep queues commands that store a previous version for at least this time. It replaces an existing
// copy, which may be encrypted under an older key or belong to another workflow.
func (s *Store) keep(ctx context.Context, p redis.Pipeliner, at Key, v envelope.Value, raw []byte, life time.Duration) {
	s.list(ctx, p, v.Workflow, at, life)
	p.Do(ctx, "set", s.name(at), raw, "keepttl")
	batch.Lengthen(ctx, p, s.name(at), life)
}
