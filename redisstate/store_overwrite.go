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

// replacement is a write that changes what its id has.
type replacement struct {
	*configWrite
	old  storedConfig
	left *redis.DurationCmd // until old expires, which Extend may have put off
}

// storedConfig is a value that a write found under its id.
type storedConfig struct {
	envelope.Value
	raw []byte
	err error // from decoding it
}

// foundBy decodes what the last command of a write found. The second result is false if the id was new.
func (s *Store) foundBy(w *configWrite) (storedConfig, bool) {
	raw, err := w.had.Bytes()
	if err != nil {
		return storedConfig{}, false
	}
	v, err := envelope.DecodeHeader(raw)
	if err == nil {
		err = v.Open(s.envelope, w.Ref.ID)
	}
	return storedConfig{Value: v, raw: raw, err: err}, true
}

// corrupt values are of no use to refs. Others may be readable for processes that have the key or a newer release.
func (c storedConfig) corrupt() bool { return errors.Is(c.err, ErrCorrupt) }

func (c storedConfig) sameContentAs(w *configWrite) bool { return !c.corrupt() && c.Sum == w.value.Sum }

func (c storedConfig) otherContentThan(w *configWrite) bool {
	return !c.corrupt() && c.Sum != w.value.Sum
}

// overwrite finishes the writes whose ids had content before. A step with nothing to send takes no round trip.
func (s *Store) overwrite(ctx context.Context, writes []*configWrite) error {
	var unchanged []*configWrite
	var replacements []*replacement
	for _, w := range writes {
		old, existed := s.foundBy(w)
		switch {
		case !existed:
		case old.sameContentAs(w) && s.needsNoRewrite(old, w):
			unchanged = append(unchanged, w)
		default:
			replacements = append(replacements, &replacement{configWrite: w, old: old})
		}
	}
	err := s.pipeline(ctx, opSet, func(p redis.Pipeliner) {
		for _, w := range unchanged {
			p.Do(ctx, "pexpire", s.space.Config(w.Ref.ID), w.value.TTL.Milliseconds(), "gt")
		}
		for _, r := range replacements {
			s.beforeReplacing(ctx, p, r)
		}
	})
	if err != nil || len(replacements) == 0 {
		return err
	}

	var ids []string
	err = s.pipeline(ctx, opSet, func(p redis.Pipeliner) {
		for _, r := range replacements {
			s.replace(ctx, p, r)
		}
	})
	for _, r := range replacements {
		ids = append(ids, r.Ref.ID)
	}
	s.announce(ctx, ids...) // also after an error, since the writes may have been executed
	if err != nil {
		return err
	}
	return s.pipeline(ctx, opSet, func(p redis.Pipeliner) {
		for _, r := range replacements {
			s.afterReplacing(ctx, p, r)
		}
	})
}

// needsNoRewrite reports whether the same content is stored as w would store it.
func (s *Store) needsNoRewrite(old storedConfig, w *configWrite) bool {
	return old.err == nil && s.envelope.Current(old.Value) && old.Workflow == w.value.Workflow && w.value.TTL <= old.TTL
}

// beforeReplacing keeps other content as a previous version.
func (s *Store) beforeReplacing(ctx context.Context, p redis.Pipeliner, r *replacement) {
	if r.old.otherContentThan(r.configWrite) {
		r.left = p.PTTL(ctx, s.space.Config(r.Ref.ID))
		s.keepPrevious(ctx, p, r.Ref.ID, r.old, 0)
	}
}

// replace writes the id. The same content never lives shorter than before.
func (s *Store) replace(ctx context.Context, p redis.Pipeliner, r *replacement) {
	if r.old.otherContentThan(r.configWrite) && r.left.Val() > r.old.TTL {
		s.keepPrevious(ctx, p, r.Ref.ID, r.old, r.left.Val())
	}
	name := s.space.Config(r.Ref.ID)
	if r.left == nil || r.old.sameContentAs(r.configWrite) {
		r.left = p.PTTL(ctx, name)
	}
	if !r.old.sameContentAs(r.configWrite) {
		s.write(ctx, p, r.configWrite, "px", r.life.Milliseconds())
		return
	}
	r.value.TTL = max(r.value.TTL, r.old.TTL)
	r.life = r.value.TTL
	r.raw = r.value.Encode(s.envelope, r.Ref.ID)
	s.write(ctx, p, r.configWrite, "keepttl")
	batch.Lengthen(ctx, p, name, r.life)
}

// afterReplacing lists the same content for as long as it lives, and keeps what another writer saved in between.
func (s *Store) afterReplacing(ctx context.Context, p redis.Pipeliner, r *replacement) {
	if r.old.sameContentAs(r.configWrite) && r.left.Val() > r.life {
		s.list(ctx, p, r.value.Workflow, ID(r.Ref.ID), r.left.Val())
	}
	between, existed := s.foundBy(r.configWrite)
	if existed && between.otherContentThan(r.configWrite) && !bytes.Equal(between.raw, r.old.raw) {
		s.keepPrevious(ctx, p, r.Ref.ID, between, r.left.Val())
	}
}

// keepPrevious keeps overwritten content for its time to live, or for the time that it had left if that is longer.
func (s *Store) keepPrevious(ctx context.Context, p redis.Pipeliner, id string, old storedConfig, left time.Duration) {
	s.keep(ctx, p, Key{id, toDigest(old.Sum)}, old.Value, old.raw, max(old.TTL, left))
}

// keep queues commands that store a previous version for at least this time. It replaces an existing
// copy, which may be encrypted under an older key or belong to another workflow.
func (s *Store) keep(ctx context.Context, p redis.Pipeliner, at Key, v envelope.Value, raw []byte, life time.Duration) {
	s.list(ctx, p, v.Workflow, at, life)
	p.Do(ctx, "set", s.name(at), raw, "keepttl")
	batch.Lengthen(ctx, p, s.name(at), life)
}
