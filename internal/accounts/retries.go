package accounts

import (
	"sync"
	"time"
)

// retries counts the requests of a process that wait out of line, for operators. The zero value is ready to use, and
// safe for concurrent use.
type retries struct {
	mu       sync.Mutex
	returns  map[*ticket]time.Time
	sharedAt time.Time
}

// retrying is such a count in a state.
type retrying struct {
	Count   int     `json:"count"`
	Longest float64 `json:"longest"` // the seconds until the last of them returns
	At      float64 `json:"at"`      // on the state's clock
}

// retryingTTLSeconds is the seconds for which a count is valid. It is renewed at least every second report.
const retryingTTLSeconds = 3.0

// note adds a request until it returns to the line. The result is zero unless it is time to share the count.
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

// forget removes a request whose wait has ended.
func (r *retries) forget(t *ticket) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.returns, t)
}
