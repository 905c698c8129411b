package accounts

import (
	"sync"
	"time"

	"github.com/compozy/temporal-redis/internal/accounts/pace"
)

const (
	// maxReplacementDelay is how long after a success a new request may skip the account's minimum time between
	// requests. It is long enough for a caller to handle the response, and to send its next request.
	maxReplacementDelay = 250 * time.Millisecond
	// maxRejectionRatio turns replacements off: once this share of the requests that started early is rejected, no more
	// requests may start early. Package pace tolerates the same share of rejections before it lowers a rate.
	maxRejectionRatio = 0.2
	// replacementWeight is the weight, in the moving average rejectionRatio, of one request that started early. With
	// this weight, five such requests that are rejected in a row stop further early starts.
	replacementWeight = 0.05
	// otherWeight is the weight, in the moving average rejectionRatio, of a successful request that did not start
	// early. Once early starts are stopped, about 200 such successes allow them again.
	otherWeight = 0.001
)

// replacements lets a new request start early, without waiting for the account's minimum time between requests, when
// another request has just succeeded. The new request is called a replacement. Replacements keep a limit on concurrent
// requests fully used, and keep a rate that is too low from delaying callers whose requests succeed. They are turned
// off if the API rejects too many of them, as it does if it requires evenly spaced requests.
//
// Each process tracks replacements separately. The zero value is ready to use, and safe for concurrent use.
type replacements struct {
	mu             sync.Mutex
	available      int
	succeededAt    time.Time
	rejectionRatio float64 // rejectionRatio is a moving average of the share of rejected replacements.
}

// noteSuccess records a successful request. The success lets one more request start early, unless too many requests
// that started early were rejected recently.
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

// claim reports whether a request may skip the minimum time between requests, because another request has just
// succeeded. Each success allows only one request to do so.
func (r *replacements) claim() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.available == 0 || time.Since(r.succeededAt) > maxReplacementDelay {
		return false
	}
	r.available--
	return true
}

// noteRejected records that the provider has rejected a request which had skipped the minimum time between requests.
func (r *replacements) noteRejected() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rejectionRatio += replacementWeight * (1 - r.rejectionRatio)
}
