package accounts

import (
	"sync"
	"time"
)

// retries counts the requests of this process that are backing off after a rejection. Those requests have left the
// account's queue, so they are counted separately for operators to see them as waiting. The zero value is ready to use,
// and safe for concurrent use.
type retries struct {
	mu       sync.Mutex
	returns  map[*ticket]time.Time
	sharedAt time.Time
}

// retrying is the entry in the shared state that says how many requests of one process are backing off after a
// rejection.
type retrying struct {
	Count   int     `json:"count"`
	Longest float64 `json:"longest"` // Longest is the number of seconds from At until the last backoff ends.
	At      float64 `json:"at"`      // At is when Count was recorded, in seconds since the account's state was created.
}

// retryingTTLSeconds is how long an entry in state.Retrying stays valid. A process whose requests are backing off
// renews its entry at least every 2 s.
const retryingTTLSeconds = 3.0

// note records that a request backs off until returnsAt. At most once a second, it returns the count of all such
// requests, which the caller writes to Redis. Otherwise it returns the zero value.
func (r *retries) note(t *ticket, returnsAt time.Time) (all retrying) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.returns == nil {
		r.returns = make(map[*ticket]time.Time)
	}
	r.returns[t] = returnsAt
	now := time.Now()
	if now.Sub(r.sharedAt) < reportAfter {
		return all
	}
	r.sharedAt = now
	for _, at := range r.returns {
		if at.After(now) {
			all.Count++
			all.Longest = max(all.Longest, at.Sub(now).Seconds())
		}
	}
	return all
}

// forget stops counting a request whose wait has ended.
func (r *retries) forget(t *ticket) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.returns, t)
}
