package limits

import "time"

// censusDelay is how long after a change of a limit no worker still acquires permits under the old value. That is
// certain because a worker starts nothing once it has had no reply from Redis for staleAfter.
const censusDelay = 3 * staleAfter

// census tracks the highest permit that is still held after a limit was lowered. Without it, each request would have
// to read all permits up to the limit's highest recent value. No worker takes those permits any more, so later
// requests only have to read up to the highest one that an earlier request has found. A census is valid until the
// overrides change.
type census struct {
	version string // the version of the overrides for which the census is valid
	setAt   Millis // when the concurrency was overridden; 0 if the code's value applies
	since   time.Time
	highest int // the highest permit that may still be held
}
