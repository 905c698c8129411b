package view

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/private"
	"github.com/compozy/temporal-redis/internal/limits/limitadmin"
	"github.com/compozy/temporal-redis/notifier"
)

// TemporalSource has the methods with which screens query Temporal; see worker.StatusSource.
type TemporalSource interface {
	notifier.StatusSource
	notifier.WorkerSource
	Run(ctx context.Context, workflowID string) (notifier.Event, error)
	Backlog(ctx context.Context, namespace, taskQueue string) (count int, age time.Duration, err error)
}

// TrackedSource is a source that remembers whether its last query failed. A screen has to report that, or broken
// workflows would look healthy. It is safe for concurrent use.
type TrackedSource struct {
	TemporalSource
	// OnChange is called when queries begin to fail, and with nil when they succeed again. It may be nil.
	OnChange func(error)

	failed atomic.Pointer[error] // the error of the last query; nil if it succeeded
}

// States implements notifier.StatusSource.
func (t *TrackedSource) States(ctx context.Context, workflowID string) ([]notifier.Event, error) {
	states, err := t.TemporalSource.States(ctx, workflowID)
	t.remember(ctx, err)
	return states, err
}

// Run returns the state of a run without its tasks. An overview calls it instead of States.
func (t *TrackedSource) Run(ctx context.Context, workflowID string) (notifier.Event, error) {
	run, err := t.TemporalSource.Run(ctx, workflowID)
	t.remember(ctx, err)
	return run, err
}

// DescribeBacklog returns the backlog of a task queue. If the program has its own source, which has only the method
// Backlog, the result has only Count and Age.
func (t *TrackedSource) DescribeBacklog(ctx context.Context, namespace, taskQueue string) (limitadmin.Backlog, error) {
	if source, ok := t.TemporalSource.(private.Owner[limitadmin.Describer]); ok {
		return private.Of(source)(ctx, namespace, taskQueue)
	}
	count, age, err := t.Backlog(ctx, namespace, taskQueue)
	return limitadmin.Backlog{Count: count, Age: age}, err
}

func (t *TrackedSource) remember(ctx context.Context, err error) {
	if errors.Is(ctx.Err(), context.Canceled) {
		return
	}
	var failure *error
	if err != nil {
		failure = &err
	}
	before := t.failed.Swap(failure)
	if (before == nil) != (failure == nil) && t.OnChange != nil {
		t.OnChange(err)
	}
}

// Failure returns the error of the last query. A nil source has none.
func (t *TrackedSource) Failure() error {
	if t == nil {
		return nil
	}
	if failure := t.failed.Load(); failure != nil {
		return *failure
	}
	return nil
}

// OrNone returns the source as an interface, which is nil for a nil source.
func (t *TrackedSource) OrNone() notifier.StatusSource {
	if t == nil {
		return nil
	}
	return t
}
