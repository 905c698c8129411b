package compozy

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/compozy/temporal-redis/redisstate"
)

// Store is the part of [redisstate.Store] that the adapter uses.
type Store interface {
	Get(ctx context.Context, key redisstate.Key) (redisstate.Config, error)
	Set(ctx context.Context, entries ...redisstate.Entry) ([]redisstate.Ref, error)
	Delete(ctx context.Context, keys ...redisstate.Key) (int, error)
	SetMetadata(ctx context.Context, name string, data []byte, ttl time.Duration) error
	Metadata(ctx context.Context, name string) ([]byte, error)
	DeleteMetadata(ctx context.Context, names ...string) (int, error)
}

// Options are the settings of a [ConfigStore] of T. The zero value works.
type Options[T any] struct {
	// Workflow returns the id of the workflow that a config belongs to, so that
	// redisstate.Store.Scan can find it; "" means none. It must not modify the config. Defaults to
	// none, since Compozy's interface has no workflow id.
	Workflow func(taskExecID string, config *T) string
	// TTL is the time to live of configs and metadata, in whole milliseconds. Defaults to the store's TTL.
	TTL time.Duration
}

// ConfigStore has the methods of Compozy's services.ConfigStore. T is the application's config
// type. Create one with [NewConfigStore]. It is safe for concurrent use.
//
// In addition to the errors named below, methods return the errors of [redisstate.ConfigStore], wrapped:
// [errors.Is] finds [redisstate.ErrUnavailable] and the others.
type ConfigStore[T any] struct {
	store   Store
	options Options[T]
	closed  atomic.Bool
}

// NewConfigStore creates a [ConfigStore] that uses store and never closes it. It panics if store is nil.
func NewConfigStore[T any](store Store, o Options[T]) *ConfigStore[T] {
	if store == nil {
		panic("compozy: NewConfigStore needs a store; use redisstate.NewStore or worker.Plugin.Store")
	}
	return &ConfigStore[T]{store: store, options: o}
}

// Save saves the config of a task execution id and replaces an existing one.
func (s *ConfigStore[T]) Save(ctx context.Context, taskExecID string, config *T) error {
	if err := s.check(ctx, taskExecID, errNoTaskExecID); err != nil {
		return err
	}
	if config == nil {
		return errNilConfig
	}
	entry := redisstate.Entry{ID: taskExecID, Value: config, TTL: s.options.TTL}
	if s.options.Workflow != nil {
		entry.Workflow = s.options.Workflow(taskExecID, config)
	}
	_, err := s.store.Set(ctx, entry)
	return failed("save config for taskExecID", taskExecID, err)
}

// Get decodes the config of a task execution id into a new T. Errors: [ErrNotFound];
// [redisstate.ErrCorrupt] if the config does not fit T.
func (s *ConfigStore[T]) Get(ctx context.Context, taskExecID string) (*T, error) {
	if err := s.check(ctx, taskExecID, errNoTaskExecID); err != nil {
		return nil, err
	}
	stored, err := s.store.Get(ctx, redisstate.ID(taskExecID))
	if errors.Is(err, redisstate.ErrNotFound) {
		return nil, withText("config not found for taskExecID "+shown(taskExecID), ErrNotFound, err)
	}
	if err != nil {
		return nil, failed("get config for taskExecID", taskExecID, err)
	}

	config, err := redisstate.Decode[T](stored)
	return config, failed("get config for taskExecID", taskExecID, err)
}

// Delete removes the config of a task execution id. It is not an error if there is none.
func (s *ConfigStore[T]) Delete(ctx context.Context, taskExecID string) error {
	if err := s.check(ctx, taskExecID, errNoTaskExecID); err != nil {
		return err
	}
	_, err := s.store.Delete(ctx, redisstate.ID(taskExecID))
	return failed("delete config for taskExecID", taskExecID, err)
}

// SaveMetadata saves bytes under a key and replaces existing ones. data may be empty, but
// not nil.
func (s *ConfigStore[T]) SaveMetadata(ctx context.Context, key string, data []byte) error {
	if err := s.check(ctx, key, errNoKey); err != nil {
		return err
	}
	if data == nil {
		return errNilData
	}
	err := s.store.SetMetadata(ctx, key, data, s.options.TTL)
	return failed("save metadata for key", key, err)
}

// GetMetadata returns the bytes under a key, which the caller may modify. Errors: [ErrNotFound].
func (s *ConfigStore[T]) GetMetadata(ctx context.Context, key string) ([]byte, error) {
	if err := s.check(ctx, key, errNoKey); err != nil {
		return nil, err
	}
	data, err := s.store.Metadata(ctx, key)
	if errors.Is(err, redisstate.ErrNotFound) {
		return nil, withText("metadata not found for key "+shown(key), ErrNotFound, err)
	}
	if err != nil {
		return nil, failed("get metadata for key", key, err)
	}
	return append([]byte{}, data...), nil // a copy, which is not nil even if it is empty
}

// DeleteMetadata removes the bytes under a key. It is not an error if there are none.
func (s *ConfigStore[T]) DeleteMetadata(ctx context.Context, key string) error {
	if err := s.check(ctx, key, errNoKey); err != nil {
		return err
	}
	_, err := s.store.DeleteMetadata(ctx, key)
	return failed("delete metadata for key", key, err)
}

// Close makes later calls return [redisstate.ErrClosed]. The store and its client stay open.
// Closing twice is safe.
func (s *ConfigStore[T]) Close() error {
	s.closed.Store(true)
	return nil
}

// check performs the same checks as Compozy, in the same order and with the same messages.
func (s *ConfigStore[T]) check(ctx context.Context, id string, errEmptyID error) error {
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("context canceled: %w", ctx.Err())
	case id == "":
		return errEmptyID
	case s.closed.Load():
		return fmt.Errorf("compozy: config store: %w", redisstate.ErrClosed)
	}
	return nil
}
