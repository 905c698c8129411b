package notifier

import (
	"context"
	"errors"
)

// stream is the consumer's end of a Subscription, and of an All.
type stream struct {
	ctx    context.Context
	cancel context.CancelCauseFunc
	out    chan Event
}

// errEnded is the cause of a subscription's end by Close.
var errEnded = errors.New("subscription closed")

// streamBuffer is the capacity of a consumer's channel.
const streamBuffer = 16

// newStream returns a stream that ends with ctx, or with the hub.
func (h *Hub) newStream(ctx context.Context) stream {
	ctx, cancel := h.endingWithHub(ctx)
	return stream{ctx: ctx, cancel: cancel, out: make(chan Event, streamBuffer)}
}

// endingWithHub returns a context that also ends when the hub is closed.
func (h *Hub) endingWithHub(parent context.Context) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	release := context.AfterFunc(h.ctx, func() { cancel(context.Cause(h.ctx)) })
	context.AfterFunc(ctx, func() { release() })
	return ctx, cancel
}

// Events returns the channel of the events, which come in order for each workflow id. It is closed when
// the subscription ends; see Err.
func (s *stream) Events() <-chan Event { return s.out }

// Err returns why the subscription ended: the cause of its context, or an error that wraps
// ErrClosed if the Hub was closed. It returns nil while the subscription is open and after Close.
func (s *stream) Err() error {
	if cause := context.Cause(s.ctx); !errors.Is(cause, errEnded) {
		return cause
	}
	return nil
}

// Close ends the subscription. It does not wait for the channel of Events to be closed. It may be
// called again.
func (s *stream) Close() { s.cancel(errEnded) }

// send passes an event to the consumer. It fails if the subscription has ended.
func (s *stream) send(ev Event) error {
	select {
	case s.out <- ev:
		return nil
	case <-s.ctx.Done():
		return s.ctx.Err()
	}
}
