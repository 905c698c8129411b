package interceptors

import (
	"time"

	commonpb "go.temporal.io/api/common/v1"
)

// DefaultOutageBudget was the default of Pause.OutageBudget.
//
// Deprecated: Pause.OutageBudget has no effect.
const DefaultOutageBudget = 24 * time.Hour

// Holding returns false.
//
// Deprecated: Workers publish a status event when an activity waits for Redis.
func Holding(*commonpb.Payloads, int32) (since time.Time, holds bool) { return time.Time{}, false }

// AsksForTime reports whether the activity with this header was scheduled on a worker whose interceptors
// ask the server for time while an attempt waits. It returns false for a header that a codec has encoded.
//
// Deprecated: The plugin no longer uses it.
func AsksForTime(header *commonpb.Header) bool {
	h, ok := callHeaderIn(header)
	return ok && h.Attempts != nil
}
