package redisstate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/batch"
	"github.com/compozy/temporal-redis/internal/connection/outage"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
	"github.com/compozy/temporal-redis/internal/envelope"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/memory"
	"github.com/compozy/temporal-redis/internal/telemetry"
)

// backend holds the client, settings and telemetry that Store, Sessions, Counters and Cache all need.
type backend struct {
	client   redis.UniversalClient
	space    keys.Space
	settings Options // the options, with defaults applied and credentials removed
	envelope envelope.Envelope
	log      *slog.Logger
	metrics  *telemetry.Metrics
	eviction *memory.EvictionGuard
	closed   atomic.Bool
	minTTL   time.Duration // reads raise a config's TTL to at least this; see storeInternals
}

// newBackend validates the arguments of a constructor. The constructor's name is used in errors.
func newBackend(constructor string, client redis.UniversalClient, o Options) (*backend, error) {
	if client == nil {
		return nil, invalid("no client passed to %s; use Conn.Client", constructor)
	}
	if err := o.validateStore(); err != nil {
		return nil, err
	}
	space, _ := o.space() // validateStore has checked it
	tel, err := o.telemetry()
	if err != nil {
		return nil, err
	}
	o = o.withDefaults().withoutCredentials()
	return &backend{
		client:   client,
		space:    space,
		settings: o,
		envelope: o.envelope(tel.Metrics.KeyUses),
		log:      tel.Log,
		metrics:  tel.Metrics,
		eviction: memory.NewEvictionGuard(client, space, o.MaxMemory),
	}, nil
}

// Close makes later calls return ErrClosed. It removes nothing and leaves the client open.
// Closing twice is safe.
func (b *backend) Close() error {
	b.closed.Store(true)
	return nil
}

// encode returns the canonical JSON of a value.
func (b *backend) encode(v any) ([]byte, error) {
	return encodeValue(b.settings.Codec, v, b.settings.MaxConfigBytes)
}

// ttlOrDefault validates a caller's TTL and replaces 0 with Options.TTL.
func (b *backend) ttlOrDefault(ttl time.Duration) (time.Duration, error) {
	ttl = cmp.Or(ttl, b.settings.TTL)
	if ttl < time.Millisecond {
		return 0, fmt.Errorf("%w: the TTL is %v; use at least 1ms, or 0 for the default", ErrInvalidValue, ttl)
	}
	return ttl, nil
}

// check returns an error if the backend was closed, or if an id is malformed.
func (b *backend) check(op operation, field string, ids ...string) error {
	if b.closed.Load() {
		return op.fail(ErrClosed)
	}
	for _, id := range ids {
		if err := checkID(field, id); err != nil {
			return op.fail(err)
		}
	}
	return nil
}

// pipeline sends the commands that queue adds in one round trip, or one per node on Cluster. They
// must be idempotent. An error that affects only one key is left on its command: see batch.Send.
func (b *backend) pipeline(ctx context.Context, op operation, queue func(p redis.Pipeliner)) error {
	return b.retryInOutage(ctx, op, func(ctx context.Context) error {
		err := batch.Send(ctx, b.client.Pipelined, queue)
		return op.wrap(ctx, err)
	})
}

// store is like pipeline, for commands that store new values. It sends them only if Redis has room for the values without
// evicting keys.
func (b *backend) store(ctx context.Context, op operation, send batch.Sender, values []memory.Write, queue func(p redis.Pipeliner)) error {
	return b.retryInOutage(ctx, op, func(ctx context.Context) error {
		if err := b.eviction.Admit(ctx, op.name, op.family, values...); err != nil {
			return err
		}
		return op.wrap(ctx, batch.Send(ctx, send, queue))
	})
}

// retryInOutage runs an idempotent call. In an activity on a worker with the plugin, it waits for an outage to end and
// then retries. Elsewhere it returns ErrUnavailable. In both cases, it retries a few times if Redis replies with an
// unrecognized error. Only the first try gets a span.
func (b *backend) retryInOutage(ctx context.Context, op operation, call func(context.Context) error) error {
	end := outage.Begin(ctx)
	defer end()
	var unknown rediserr.UnknownRetries
	for try := telemetry.OfCall(ctx); !b.closed.Load(); try = telemetry.Untraced(ctx) {
		err := call(try)
		if err == nil || errors.Is(err, ErrOutcomeUnknown) {
			return err
		}
		if retry := unknown.Wait(ctx, err) || outage.Wait(ctx, err); !retry {
			return err
		}
	}
	return op.fail(ErrClosed)
}

// extendKey queues a command that raises the TTL of an existing key to at least ttl. It never shortens it.
func extendKey(ctx context.Context, p redis.Pipeliner, key string, ttl time.Duration) {
	p.Do(ctx, "pexpire", key, ttl.Milliseconds(), "gt")
}

// Key families, used in errors and in the authenticated data of encrypted values.
const (
	configFamily   = "config"
	metadataFamily = "metadata"
	sessionFamily  = "session"
	countersFamily = "counters"
)

// operation is the prefix of a call's errors: what the call does, and its key family.
type operation struct{ name, family string }

// fail adds the operation to err.
func (o operation) fail(err error) error { return fmt.Errorf("%s (%s): %w", o.name, o.family, err) }

// failFor adds the operation to err, and the id of the stored value that err is about.
func (o operation) failFor(id string, err error) error {
	return fmt.Errorf("%s (%s): %w", o.name, familyAndID(o.family, id), err)
}

// failAt adds the operation to err, and says that it concerns the argument at index i, out of n.
func (o operation) failAt(argument string, i, n int, err error) error {
	return o.fail(fmt.Errorf("%s %d of %d: %w", argument, i+1, n, err))
}

// missing returns the ErrNotFound for an id.
func (o operation) missing(id string) error { return o.missingBecause(id, nil) }

// missingBecause returns the ErrNotFound for an id that the Source could not restore either. sourceErr becomes
// MissingError.Err.
func (o operation) missingBecause(id string, sourceErr error) error {
	return &MissingError{Op: o.name, Family: o.family, ID: id, Err: sourceErr}
}

// wrap converts a client error into one of this package's errors. It returns nil for nil.
func (o operation) wrap(ctx context.Context, err error) error { return o.wrapRead(ctx, "", err) }

// wrapRead converts the client's error for a read of one value into one of this package's errors. If the value is
// missing or its key has the wrong type, the error names id.
func (o operation) wrapRead(ctx context.Context, id string, err error) error {
	switch {
	case errors.Is(err, redis.Nil):
		return o.missing(id)
	case rediserr.IsWrongType(err):
		return o.failFor(id, ErrWrongType)
	}
	return rediserr.Wrap(ctx, o.name, o.family, err)
}
