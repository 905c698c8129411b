package notifier

import "context"

type contextKey int

const (
	publisherKey contextKey = iota
	callKey
)

// NewContext returns a context with a publisher, for [FromContext].
//
// Programs do not need it: the plugin prepares the context of each activity.
func NewContext(ctx context.Context, p Publisher) context.Context {
	return context.WithValue(ctx, publisherKey, p)
}

// FromContext returns the publisher of the running activity. ok is false if ctx has none.
//
// The usual way to publish from an activity is activities.Progress.
//
// That publisher limits the rate of progress events ([KindProgress]) to one per task in 100 ms. It sends the first
// immediately, and then the latest of each interval. It drops the others, and Publish returns nil for them. So let
// each progress event carry the whole state, not a change. Events of other kinds are not limited.
func FromContext(ctx context.Context) (p Publisher, ok bool) {
	p, ok = ctx.Value(publisherKey).(Publisher)
	return p, ok && p != nil
}

// Call identifies the task that the running activity works on.
type Call struct {
	WorkflowID string // id under which events are published
	TaskID     string // see Event.TaskID
	Call       int64  // number of the call within its run, 0 when unknown
	Attempt    int32  // as Temporal counts it, from 1; 0 when unknown
}

// WithCall returns a context with a call, for [CallFromContext].
//
// Programs do not need it: the plugin prepares the context of each activity.
func WithCall(ctx context.Context, c Call) context.Context {
	return context.WithValue(ctx, callKey, c)
}

// CallFromContext returns the call of the running activity. ok is false if ctx has none.
//
// The usual way to publish from an activity is activities.Progress.
func CallFromContext(ctx context.Context) (c Call, ok bool) {
	c, ok = ctx.Value(callKey).(Call)
	return c, ok
}
