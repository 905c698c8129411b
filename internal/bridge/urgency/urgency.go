// Package urgency passes the rank of a waiter to locking.LockManager.Acquire, whose exported options have none.
//
// A process that a release has woken passes the wake-up on if a more urgent process blocks. An Acquire without a rank
// passes nothing on.
package urgency

import (
	"context"
	"time"
)

// Level ranks a waiter. Higher comes first.
type Level int

// Default is the level of Temporal's default priority, and of a poll.
const Default Level = 0

// OfPriority maps Temporal's priorities 1 to 5 to the levels 2 to -2. Higher numbers count as 5.
func OfPriority(priority int) Level { return Level(3 - min(priority, 5)) }

// Waiter is what Acquire has to know about a caller that has a rank.
type Waiter struct {
	Level Level
	// Group limits whom the waiter competes with: it outranks only waiters of the same group, and makes way only for them.
	Group uint16
	// KeepsTurn means that the waiter makes way for nobody. Others still make way for it.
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

// FromContext returns the waiter of NewContext. Without one, a caller has the default level and keeps its turn.
func FromContext(ctx context.Context) Waiter {
	if w, ok := ctx.Value(contextKey{}).(Waiter); ok {
		return w
	}
	return Waiter{KeepsTurn: true}
}
