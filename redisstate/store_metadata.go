package redisstate

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/envelope"
	"github.com/compozy/temporal-redis/internal/memory"
)

var (
	opSetMetadata    = operation{"redisstate: set metadata", metadataFamily}
	opAddMetadata    = operation{"redisstate: add metadata", metadataFamily}
	opMetadata       = operation{"redisstate: get metadata", metadataFamily}
	opDeleteMetadata = operation{"redisstate: delete metadata", metadataFamily}
)

// SetMetadata implements MetadataStore.
func (s *Store) SetMetadata(ctx context.Context, name string, data []byte, ttl time.Duration) error {
	_, err := s.writeMetadata(ctx, opSetMetadata, name, data, ttl)
	return err
}

// AddMetadata saves data like SetMetadata, but only if the name does not exist yet, and reports
// whether it did. It may report false for data that it has just saved, if a connection broke and
// the client retried the command. Unlike SetMetadata, it does not keep the data while the caller's workflow is open. But
// an activity that reads the data does, so do not read a marker that has to expire.
func (s *Store) AddMetadata(ctx context.Context, name string, data []byte, ttl time.Duration) (added bool, err error) {
	return s.writeMetadata(ctx, opAddMetadata, name, data, ttl, "nx")
}

// writeMetadata saves data under a name, and reports whether it did. condition is appended to the SET command, for
// example "nx".
func (s *Store) writeMetadata(ctx context.Context, op operation, name string, data []byte, ttl time.Duration, condition ...any) (bool, error) {
	ttl, ttlErr := s.ttlOrDefault(ttl)
	if err := errors.Join(ttlErr, checkID("metadata name", name), checkSize(len(data), s.settings.MaxConfigBytes)); err != nil {
		return false, op.fail(err)
	}

	raw := s.envelope.Seal(metadataFamily, name, prependTTL(ttl, data))
	set := []any{"set", s.space.Metadata(name), raw, "px", ttl.Milliseconds()}
	set = append(set, condition...)
	var reply *redis.Cmd
	values := []memory.Write{{Key: s.space.Metadata(name), Bytes: len(raw)}}
	err := s.store(ctx, op, s.client.Pipelined, values, func(p redis.Pipeliner) {
		reply = p.Do(ctx, set...)
		if op == opSetMetadata { // AddMetadata sets markers, which are meant to expire, and may belong to another caller
			s.uses.queueKey(ctx, p, s.space.Metadata(name), ttl)
		}
	})
	if err != nil {
		return false, err
	}
	return reply.Err() == nil, nil // redis.Nil if the condition was not met
}

// Metadata implements MetadataStore.
func (s *Store) Metadata(ctx context.Context, name string) ([]byte, error) {
	if err := s.check(opMetadata, "metadata name", name); err != nil {
		return nil, err
	}
	var reply *redis.StringCmd
	var left *redis.DurationCmd
	err := s.pipeline(ctx, opMetadata, func(p redis.Pipeliner) {
		reply = p.Get(ctx, s.space.Metadata(name))
		left = p.PTTL(ctx, s.space.Metadata(name))
	})
	if err != nil {
		return nil, err
	}

	raw, err := reply.Bytes()
	if err != nil {
		return nil, opMetadata.wrapRead(ctx, name, err)
	}
	plain, err := s.envelope.Open(metadataFamily, name, raw)
	if err != nil {
		return nil, opMetadata.failFor(name, err)
	}
	ttl, data, err := cutTTL(plain)
	if err != nil {
		return nil, opMetadata.failFor(name, err)
	}

	s.uses.readKey(ctx, s.space.Metadata(name), ttl)
	extensionDue := left.Val() < ttl-ttl/extensionsPerTTL
	if extensionDue && !s.settings.FixedTTL {
		_ = s.client.Do(ctx, "pexpire", s.space.Metadata(name), ttl.Milliseconds(), "gt").Err() // a later read tries again
	}
	return data, nil
}

// DeleteMetadata implements MetadataStore.
func (s *Store) DeleteMetadata(ctx context.Context, names ...string) (int, error) {
	if err := s.check(opDeleteMetadata, "metadata name", names...); err != nil {
		return 0, err
	}
	removed := 0
	for batch := range slices.Chunk(names, maxBatch) {
		replies := make([]*redis.IntCmd, len(batch))
		err := s.pipeline(ctx, opDeleteMetadata, func(p redis.Pipeliner) {
			for i, name := range batch {
				replies[i] = p.Del(ctx, s.space.Metadata(name))
			}
		})
		if err != nil {
			return removed, err
		}
		for _, reply := range replies {
			removed += int(reply.Val())
		}
	}
	return removed, nil
}

// prependTTL returns the body of stored metadata. It starts with the TTL, which reads need in order
// to extend it.
func prependTTL(ttl time.Duration, data []byte) []byte {
	body := make([]byte, 0, binary.MaxVarintLen64+len(data))
	body = binary.AppendUvarint(body, uint64(ttl.Milliseconds()))
	return append(body, data...)
}

// cutTTL is the inverse of prependTTL.
func cutTTL(body []byte) (ttl time.Duration, data []byte, err error) {
	ms, n := binary.Uvarint(body)
	if n <= 0 || ms > envelope.MaxMilliseconds {
		return 0, nil, fmt.Errorf("%w: its TTL is malformed", ErrCorrupt)
	}
	return time.Duration(ms) * time.Millisecond, body[n:], nil
}
