package accounts

import (
	"context"
	"time"
)

// Caller represents the activity attempt that sends a request. An implementation must be safe for concurrent use.
type Caller interface {
	// Accounts returns the registry of the process in which the attempt runs.
	Accounts() *Registry
	// Priority returns the activity's priority key in Temporal, where 1 is the highest priority.
	Priority() int
	// BeginWait is called when a request has to wait.
	BeginWait() Wait
	// NoteReset is called with the time of a limit's reset when a request fails because the limit is used up. It is
	// called with the zero time when a request succeeds.
	NoteReset(time.Time)
	// NoteCanceled is called when a waiting request is canceled, and the transport returns the request's last rejection
	// instead of the context's error.
	NoteCanceled()
}

// Wait represents one period in which a request waits, so that the Caller can show the wait to users.
type Wait interface {
	// Report is called every second with the cause and the expected end of the wait.
	Report(Forecast)
	// Stopped returns a channel that is closed when the wait has to end because the worker stops.
	Stopped() <-chan struct{}
	// End is called once when the wait is over. No other method is called afterwards.
	End()
}

type (
	callerKey    struct{}
	unlimitedKey struct{}
)

// NewContext returns a context that carries the Caller. A Transport limits only requests with such a context.
func NewContext(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// Unlimited returns a context for requests that are sent outside of an activity on purpose. A Transport passes those
// requests through without its usual warning.
func Unlimited(ctx context.Context) context.Context {
	return context.WithValue(ctx, unlimitedKey{}, true)
}
