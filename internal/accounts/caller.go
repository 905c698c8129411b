package accounts

import (
	"context"
	"time"
)

// Caller is the attempt of an activity that sends requests. It must be safe for concurrent use.
type Caller interface {
	// Accounts returns those of the attempt's process.
	Accounts() *Registry
	// Priority returns Temporal's priority key: 1 is first.
	Priority() int
	// BeginWait is called when a request has to wait.
	BeginWait() Wait
	// NoteReset is called when a request fails because a limit is used up until that time, and with the zero time
	// when a request succeeds.
	NoteReset(time.Time)
	// NoteCanceled is called when a request is canceled while it waits, and gets its last rejection instead of an error.
	NoteCanceled()
}

// Wait is one wait of a Caller.
type Wait interface {
	// Report says why the wait lasts. It is called every second.
	Report(Forecast)
	// Stopped returns a channel that is closed when the wait has to end because the worker stops.
	Stopped() <-chan struct{}
	// End is called once, last.
	End()
}

type (
	callerKey    struct{}
	unlimitedKey struct{}
)

// NewContext returns a context whose requests a Transport limits.
func NewContext(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// Unlimited returns a context whose requests a Transport passes through on purpose, and so without a warning.
func Unlimited(ctx context.Context) context.Context {
	return context.WithValue(ctx, unlimitedKey{}, true)
}
