package redisstate

import "errors"

// ErrTooManyNames reported that there were more than MaxCounters counter names.
//
// Deprecated: No method returns it. MaxCounters now limits only what a Collector exports.
var ErrTooManyNames = errors.New("too many names")

// Put invalidates one state.
//
// Deprecated: The state is ignored. Use Changes.Invalidate.
func (ch *Changes[T]) Put(id string, _ T) { ch.Invalidate(id) }

// PutHead invalidates one state.
//
// Deprecated: The head is ignored. Use Changes.Invalidate.
func PutHead[H, P any](ch *Changes[Aggregate[H, P]], id string, _ H) { ch.Invalidate(id) }

// PutPart invalidates one state.
//
// Deprecated: The part is ignored. Use Changes.Invalidate.
func PutPart[H, P any](ch *Changes[Aggregate[H, P]], id, _ string, _ P) { ch.Invalidate(id) }

// RemovePart invalidates one state.
//
// Deprecated: The part's id is ignored. Use Changes.Invalidate.
func RemovePart[H, P any](ch *Changes[Aggregate[H, P]], id, _ string) { ch.Invalidate(id) }
