// Package urgency passes the rank of a waiter to locking.LockManager.Acquire, whose exported options have none.
//
// A process that a release has woken passes the wake-up on if a more urgent process waits. An Acquire without a level
// passes nothing on.
package urgency

import "context"

// Level ranks a waiter. Higher comes first.
type Level int

// Default is the level of Temporal's default priority, and of a poll.
const Default Level = 0

// OfPriority maps Temporal's priorities 1 to 5 to the levels 2 to -2. Higher numbers count as 5.
func OfPriority(priority int) Level { return Level(3 - min(priority, 5)) }

type contextKey struct{}

// NewContext returns the context for an Acquire with this level.
func NewContext(ctx context.Context, level Level) context.Context {
	return context.WithValue(ctx, contextKey{}, level)
}

// FromContext returns the level of NewContext, and whether there is one.
func FromContext(ctx context.Context) (level Level, ok bool) {
	level, ok = ctx.Value(contextKey{}).(Level)
	return level, ok
}
