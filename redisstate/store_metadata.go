package redisstate

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"
)

// MetadataStore keeps bytes under names, for data about an execution that the application
// changes in place. Unlike a config, metadata has no digest and no workflow, and Scan does
// not list it. Store implements MetadataStore.
//
// Every method may also return errors wrapping ErrUnavailable, ErrDenied or ErrClosed, and
// the context's error when it ends.
type MetadataStore interface {
	// SetMetadata saves data under a name and replaces what was there. ttl is its time to
	// live, in whole milliseconds; 0 means Options.TTL. Errors: ErrInvalidKey,
	// ErrInvalidValue, ErrTooLarge.
	SetMetadata(ctx context.Context, name string, data []byte, ttl time.Duration) error
	// Metadata returns the data saved under a name. The caller may change the bytes.
	// Errors: ErrNotFound, ErrInvalidKey, ErrCorrupt, ErrNewerFormat, ErrUnknownKey,
	// ErrNotEncrypted, ErrTooLarge, ErrWrongType.
	Metadata(ctx context.Context, name string) ([]byte, error)
	// DeleteMetadata removes the data under these names and returns how many existed. The
	// number may be too low if a connection broke and the client repeated the command. With
	// ErrInvalidKey it removes nothing.
	DeleteMetadata(ctx context.Context, names ...string) (int, error)
}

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

// AddMetadata saves data like SetMetadata, but only if the name has none yet, and reports
// whether it did. It may report false for data that it has just saved, if a connection
// broke and the client repeated the command.
func (s *Store) AddMetadata(ctx context.Context, name string, data []byte, ttl time.Duration) (added bool, err error) {
	return s.writeMetadata(ctx, opAddMetadata, name, data, ttl, "nx")
}

// writeMetadata reports whether it wrote the data. condition is an option of SET.
func (s *Store) writeMetadata(ctx context.Context, op operation, name string, data []byte, ttl time.Duration, condition ...any) (bool, error) {
	ttl, err := s.life(ttl)
	if err := errors.Join(err, checkID("metadata name", name), s.checkSize(data)); err != nil {
		return false, op.fail(err)
	}
	// The time to live is stored with the data, because reads extend it by that.
	plain := binary.AppendUvarint(make([]byte, 0, binary.MaxVarintLen64+len(data)), uint64(ttl.Milliseconds()))
	raw := s.envelope.Seal(metadataFamily, name, append(plain, data...))
	var reply *redis.Cmd
	err = s.pipeline(ctx, op, func(p redis.Pipeliner) {
		reply = p.Do(ctx, append([]any{"set", s.space.Metadata(name), raw, "px", ttl.Milliseconds()}, condition...)...)
	})
	return err == nil && reply.Err() == nil, err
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
		return nil, opMetadata.wrap(ctx, name, err)
	}
	plain, err := s.envelope.Open(metadataFamily, name, raw)
	if err != nil {
		return nil, opMetadata.fail(err)
	}
	ms, n := binary.Uvarint(plain)
	if n <= 0 || ms > uint64(math.MaxInt64/int64(time.Millisecond)) {
		return nil, opMetadata.fail(fmt.Errorf("%w: its time to live is unreadable", ErrCorrupt))
	}
	ttl := time.Duration(ms) * time.Millisecond
	if !s.settings.FixedTTL && left.Val() < ttl-ttl/extendPart {
		_ = s.client.Do(ctx, "pexpire", s.space.Metadata(name), ttl.Milliseconds(), "gt").Err() // a later read tries again
	}
	return plain[n:], nil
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
