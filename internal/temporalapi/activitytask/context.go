package activitytask

import (
	"context"
	"errors"
	"sync"
	"time"

	"go.temporal.io/sdk/activity"
	"go.temporal.io/sdk/workflow"
)

// Propagator gives the SDK's own context of an attempt the deadline of its Clock. It propagates nothing. Extract
// is the only hook between the arrival of a task and the context from which the SDK derives all others. So the
// program's interceptors have the right deadline, and the SDK itself handles late results and cancellations.
type Propagator struct{}

var _ workflow.ContextPropagator = Propagator{}

// Extract implements workflow.ContextPropagator.
func (Propagator) Extract(ctx context.Context, _ workflow.HeaderReader) (context.Context, error) {
	if !activity.IsActivity(ctx) {
		return ctx, nil
	}
	c := clockOf(activity.GetInfo(ctx).TaskToken)
	if c == nil {
		return ctx, nil
	}
	ctx = c.withDeadline(ctx, true)
	c.restoreIfRequeued(ctx)
	return ctx, nil
}

// Inject does nothing.
func (Propagator) Inject(context.Context, workflow.HeaderWriter) error { return nil }

// InjectFromWorkflow does nothing.
func (Propagator) InjectFromWorkflow(workflow.Context, workflow.HeaderWriter) error { return nil }

// ExtractToWorkflow does nothing.
func (Propagator) ExtractToWorkflow(ctx workflow.Context, _ workflow.HeaderReader) (workflow.Context, error) {
	return ctx, nil
}

// deadlineContext is like a context of context.WithDeadline, but its deadline moves.
type deadlineContext struct {
	context.Context // canceled with the cause DeadlineExceeded when the deadline passes
	cancelEmbedded  context.CancelCauseFunc
	deadline        func() time.Time
	// done is a channel of its own, because derived contexts would otherwise take the error Canceled directly
	// from the embedded context.
	done chan struct{}

	finished sync.Once
	mu       sync.Mutex
	children map[*func()]bool // the functions that cancel derived contexts; nil once done is closed
}

// newDeadlineContext returns a context that reports the given deadline. The caller has to enforce it, by calling
// cancel with the cause context.DeadlineExceeded.
func newDeadlineContext(parent context.Context, deadline func() time.Time) *deadlineContext {
	d := &deadlineContext{deadline: deadline, done: make(chan struct{}), children: make(map[*func()]bool)}
	d.Context, d.cancelEmbedded = context.WithCancelCause(parent)
	context.AfterFunc(d.Context, d.propagate)
	return d
}

// standard wraps d in a context from context.WithCancel. Without the wrapper, package context would start a goroutine
// for each cancelable context that is derived from d through WithValue.
func (d *deadlineContext) standard() context.Context {
	d.propagate()                   // its parent may be canceled already
	ctx, _ := context.WithCancel(d) //nolint:govet,gosec // it ends with d, and only d refers to it
	return ctx
}

// cancel cancels the context. Derived contexts are done when it returns.
func (d *deadlineContext) cancel(cause error) {
	d.cancelEmbedded(cause)
	d.propagate()
}

// propagate closes done and cancels the derived contexts, if the embedded context is canceled.
func (d *deadlineContext) propagate() {
	if d.Context.Err() == nil {
		return
	}
	d.finished.Do(func() {
		d.mu.Lock()
		children := d.children
		d.children = nil
		close(d.done)
		d.mu.Unlock()
		for cancel := range children {
			(*cancel)()
		}
	})
}

func (d *deadlineContext) Deadline() (time.Time, bool) {
	deadline := d.deadline()
	if outer, ok := d.Context.Deadline(); ok {
		return earlier(outer, deadline), true
	}
	return deadline, true
}

func (d *deadlineContext) Done() <-chan struct{} { return d.done }

func (d *deadlineContext) Err() error {
	err := d.Context.Err()
	if err == nil {
		return nil
	}
	<-d.done // the Context contract requires Done to be closed before Err returns an error
	if errors.Is(context.Cause(d.Context), context.DeadlineExceeded) {
		return context.DeadlineExceeded
	}
	return err
}

// AfterFunc registers a function that cancels a derived context. Package context calls it for each context that is
// derived from this one.
func (d *deadlineContext) AfterFunc(cancel func()) (stop func() bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.children == nil {
		go cancel() // the caller holds a mutex that cancel needs
		return func() bool { return false }
	}
	d.children[&cancel] = true
	return func() bool {
		d.mu.Lock()
		defer d.mu.Unlock()
		wasPending := d.children[&cancel]
		delete(d.children, &cancel)
		return wasPending
	}
}

type withoutDeadline struct{ context.Context }

func (withoutDeadline) Deadline() (time.Time, bool) { return time.Time{}, false }
