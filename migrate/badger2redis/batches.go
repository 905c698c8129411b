package main

import (
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/redisstate"
)

const (
	// batchEntries and maxBatchBytes limit the entries written in one round trip.
	batchEntries  = 256
	maxBatchBytes = 1 << 20
	// writers is how many batches are written at a time.
	writers = 4
)

// forEachBatch reads a source once, and visits its batches concurrently, until the first error.
func forEachBatch(ctx context.Context, s *source, batchBytes int, r *report, visit func(context.Context, []entry) error) error {
	r.startPass()
	group, ctx := errgroup.WithContext(ctx)
	batches := make(chan []entry)
	group.Go(func() error {
		defer close(batches)
		return split(ctx, s, batchBytes, batches)
	})
	for range writers {
		group.Go(func() error {
			for batch := range batches {
				if err := visit(ctx, batch); err != nil {
					return err
				}
				r.progress(len(batch))
			}
			return nil
		})
	}
	return group.Wait()
}

// split groups the entries into batches.
func split(ctx context.Context, s *source, batchBytes int, batches chan<- []entry) error {
	var batch []entry
	size := 0
	for item := range s.items(withValues) {
		e := entryOf(item)
		tooLarge := size > 0 && size+len(e.value) > batchBytes // an entry that exceeds batchBytes by itself still gets a batch
		if len(batch) == batchEntries || tooLarge {
			if err := send(ctx, batches, batch); err != nil {
				return err
			}
			batch, size = nil, 0
		}
		batch = append(batch, e)
		size += len(e.value)
	}
	return send(ctx, batches, batch)
}

func send(ctx context.Context, batches chan<- []entry, batch []entry) error {
	select {
	case batches <- batch:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// visitBatch visits the metadata of a batch one by one, and then its configs together. If one config is invalid, the store
// accepts none, so visitBatch then visits them one by one. It reports damaged and invalid entries.
func visitBatch(ctx context.Context, batch []entry, r *report,
	visitMetadata func(ctx context.Context, name string, e entry) error, visitConfigs func(context.Context, []entry) error,
) error {
	unlessInvalid := func(e entry, err error) error {
		if isInvalid(err) {
			r.reject(e.key, err)
			return nil
		}
		return err
	}

	var configs []entry
	for _, e := range batch {
		name, isMetadata := e.metadataName()
		switch {
		case e.damaged != nil:
			r.reject(e.key, e.damaged)
		case e.hasExpired(): // skip an entry that has expired since it was read
		case isMetadata:
			if err := unlessInvalid(e, visitMetadata(ctx, name, e)); err != nil {
				return err
			}
		default:
			configs = append(configs, e)
		}
	}
	if err := visitConfigs(ctx, configs); !isInvalid(err) {
		return err
	}
	for _, e := range configs {
		if err := unlessInvalid(e, visitConfigs(ctx, []entry{e})); err != nil {
			return err
		}
	}
	return nil
}

// isInvalid reports whether err is about an entry, which the migration then rejects, rather than about Redis.
func isInvalid(err error) bool {
	return errors.Is(err, redisstate.ErrInvalidValue) || errors.Is(err, redisstate.ErrInvalidKey) || errors.Is(err, redisstate.ErrTooLarge)
}
