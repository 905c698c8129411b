package mockprovider

import (
	"slices"
	"time"
)

// Call is a request as the provider saw it.
type Call struct {
	At         time.Time
	Prompt     string
	Tokens     int
	InFlight   int           // accepted calls without a response at that time, including this one
	RetryAfter time.Duration // the Retry-After of the call's rejection; 0 if the call was accepted
}

// Calls are calls in the order of their arrival.
type Calls []Call

// Rejected returns the number of calls that were rejected.
func (calls Calls) Rejected() (n int) {
	for _, call := range calls {
		if call.RetryAfter > 0 {
			n++
		}
	}
	return n
}

// DuringRetryAfter returns how many calls arrived while an earlier call's Retry-After lasted, and the longest time
// from a 429 to such a call.
func (calls Calls) DuringRetryAfter() (n int, latest time.Duration) {
	for i, call := range calls {
		first := slices.IndexFunc(calls[:i], func(earlier Call) bool { return call.At.Sub(earlier.At) < earlier.RetryAfter })
		if first >= 0 {
			n++
			latest = max(latest, call.At.Sub(calls[first].At))
		}
	}
	return n, latest
}
