// Package urgency passes a waiter's priority to locking.LockManager.Acquire through the context, because Acquire has no
// exported option for it.
//
// When a release wakes a waiting process while a more urgent process is also waiting, the woken process passes the
// wake-up on. An Acquire call whose context has no Waiter never does so.
package urgency

import (
	"context"
	"time"
)

// Level ranks a waiter. Higher comes first.
type Level int

// Default is the level of Temporal's default priority. A worker also uses it when it acquires a permit in order to poll
// a task queue.
const Default Level = 0

// OfPriority maps Temporal's priorities 1 to 5 to the levels 2 to -2. Higher numbers count as 5.
func OfPriority(priority int) Level { return Level(3 - min(priority, 5)) }

// Waiter describes how a caller of Acquire ranks among the other waiters for a lock or permit.
type Waiter struct {
	Level Level
	// Group limits whom the waiter competes with: it outranks only waiters of the same group, and makes way only for them.
	Group uint16
	// KeepsTurn means that the waiter never lets a more urgent waiter go first. Less urgent waiters still let it go
	// first.
	KeepsTurn bool
	// OnLongestWait may be nil. For levels above the default, Acquire calls it about once a second with the longest time
	// for which any process has waited at this level. It must not block.
	OnLongestWait func(time.Duration)
}

type contextKey struct{}

// NewContext returns the context for an Acquire of this waiter.
func NewContext(ctx context.Context, w Waiter) context.Context {
	return context.WithValue(ctx, contextKey{}, w)
}

// FromContext returns the Waiter that NewContext has stored in ctx. If there is none, it returns a Waiter with the
// default level and KeepsTurn set.
func FromContext(ctx context.Context) Waiter {
	if w, ok := ctx.Value(contextKey{}).(Waiter); ok {
		return w
	}
	return Waiter{KeepsTurn: true}
}
