package main

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/compozy/temporal-redis/notifier"
)

// temporalSource is what watch asks Temporal; see worker.StatusSource.
type temporalSource interface {
	notifier.StatusSource
	notifier.WorkerSource
	Run(ctx context.Context, workflowID string) (notifier.Event, error)
}

// trackedSource is a source that remembers whether its last query failed. It is safe for concurrent use.
type trackedSource struct {
	temporalSource
	failed atomic.Pointer[error] // error of the last query
}

// States implements notifier.StatusSource.
func (t *trackedSource) States(ctx context.Context, workflowID string) ([]notifier.Event, error) {
	states, err := t.temporalSource.States(ctx, workflowID)
	t.remember(ctx, err)
	return states, err
}

// Run is what an overview calls instead of States.
func (t *trackedSource) Run(ctx context.Context, workflowID string) (notifier.Event, error) {
	run, err := t.temporalSource.Run(ctx, workflowID)
	t.remember(ctx, err)
	return run, err
}

func (t *trackedSource) remember(ctx context.Context, err error) {
	if !errors.Is(ctx.Err(), context.Canceled) {
		t.failed.Store(&err)
	}
}

// failure returns the error of the last query. A nil source has none.
func (t *trackedSource) failure() error {
	if t == nil {
		return nil
	}
	last := t.failed.Load()
	if last == nil { // there was no query yet
		return nil
	}
	return *last
}

// orNone returns the source as an interface, which is nil for a nil source.
func (t *trackedSource) orNone() notifier.StatusSource {
	if t == nil {
		return nil
	}
	return t
}
