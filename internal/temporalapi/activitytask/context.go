package activitytask

import (
	"context"
	"errors"
	"time"
)

// deadlineContext ends like one of context.WithDeadline, but its deadline is that of a Clock, which moves.
type deadlineContext struct {
	context.Context // is canceled with the cause DeadlineExceeded
	clock           *Clock
	// done is a channel of its own, because contexts that are derived from this one would otherwise take
	// the error Canceled directly from the embedded one.
	done chan struct{}
}

// withDeadline returns a context that ends with the attempt's time.
func (c *Clock) withDeadline(parent context.Context) context.Context {
	inner, cancel := context.WithCancelCause(parent)
	ctx := &deadlineContext{Context: inner, clock: c, done: make(chan struct{})}
	context.AfterFunc(inner, func() { close(ctx.done) })
	c.mu.Lock()
	defer c.mu.Unlock()
	c.endContext = cancel
	now := time.Now()
	if c.expired || !now.Before(c.expiry(now)) { // the timer may be late, and the code must not begin meanwhile
		c.expire()
	}
	return ctx
}

func (d *deadlineContext) Deadline() (time.Time, bool) {
	d.clock.mu.Lock()
	deadline := d.clock.deadline(time.Now())
	d.clock.mu.Unlock()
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
	<-d.done // whoever gets an error finds Done closed
	if errors.Is(context.Cause(d.Context), context.DeadlineExceeded) {
		return context.DeadlineExceeded
	}
	return err
}

// AfterFunc saves derived contexts a goroutine each.
func (d *deadlineContext) AfterFunc(f func()) (stop func() bool) {
	return context.AfterFunc(d.Context, f)
}

// ForWait returns a context for the steps of a wait, which ends with ctx. If the attempt's deadline moves, it
// reports none: context.WithTimeout sets no timer if its parent seems to end earlier.
func (c *Clock) ForWait(ctx context.Context) context.Context {
	if !c.Flexible() {
		return ctx
	}
	return withoutDeadline{ctx}
}

type withoutDeadline struct{ context.Context }

func (withoutDeadline) Deadline() (time.Time, bool) { return time.Time{}, false }
