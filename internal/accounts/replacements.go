package accounts

import (
	"sync"
	"time"

	"github.com/compozy/temporal-redis/internal/accounts/pace"
)

const (
	// maxReplacementDelay is how long after a success another request can replace it. That is enough for a caller to
	// handle the response and send its next request.
	maxReplacementDelay = 250 * time.Millisecond
	// maxRejectionRatio is the share of rejected replacements at which they stop. A rate tolerates the same share.
	maxRejectionRatio = 0.2
	// replacementWeight is the share of one replacement in the moving average, so five rejections in a row stop them.
	replacementWeight = 0.05
	// otherWeight is the same for other successes, so that replacements are tried again after about 200 of those.
	otherWeight = 0.001
)

// replacements lets a request replace one that has just succeeded, without waiting for the account's interval. That
// keeps a limit on concurrent requests in use, and a rate that is too low cannot stop callers whose requests succeed.
// An API that requires evenly spaced requests rejects replacements, and then gets few of them.
//
// Each process has its own. The zero value is ready to use, and safe for concurrent use.
type replacements struct {
	mu             sync.Mutex
	available      int
	succeededAt    time.Time
	rejectionRatio float64 // about the share of the last replacements that were rejected
}

// noteSuccess notes a success.
func (r *replacements) noteSuccess(wasReplacement bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if wasReplacement {
		r.rejectionRatio *= 1 - replacementWeight
	} else {
		r.rejectionRatio *= 1 - otherWeight
	}
	if time.Since(r.succeededAt) > maxReplacementDelay {
		r.available = 0
	}
	if r.rejectionRatio < maxRejectionRatio {
		r.available, r.succeededAt = min(r.available+1, pace.MaxIntervalsAhead), time.Now()
	}
}

// claim reports whether a request may replace a recent success.
func (r *replacements) claim() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.available == 0 || time.Since(r.succeededAt) > maxReplacementDelay {
		return false
	}
	r.available--
	return true
}

// noteRejected notes the rejection of a replacement.
func (r *replacements) noteRejected() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rejectionRatio += replacementWeight * (1 - r.rejectionRatio)
}
