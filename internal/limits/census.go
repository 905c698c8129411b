package limits

import "time"

// censusDelay is how long after a change every worker has stopped to take the permits from before it. A worker that
// has had no news for staleAfter starts nothing.
const censusDelay = 3 * staleAfter

// census finds out how many of the permits of a past override are still held. Counting up to its peak costs Redis a
// read for each permit, in each request. But no worker takes those permits any more, so the highest one that a request
// has found is as far as later requests have to count. A census holds until the overrides change.
type census struct {
	version string // of the overrides
	setAt   millis // of the concurrency that applies; 0 for the code's
	since   time.Time
	highest int // that may still be held
}
