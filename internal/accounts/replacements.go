package accounts

import (
	"sync"
	"time"

	"github.com/compozy/temporal-redis/internal/accounts/pace"
)

const (
	// maxReplacementDelay is how soon after a success a new request has to come to count as its replacement, which may
	// skip the interval between requests. The delay is enough for a caller to handle the response, and to send its next
	// request.
	maxReplacementDelay = 250 * time.Millisecond
	// maxRejectionRatio is the share of rejected replacements at which requests may no longer skip the interval.
	// Package pace tolerates the same share of rejections before it lowers a rate.
	maxRejectionRatio = 0.2
	// replacementWeight is the weight of one replacement in the moving average of rejections. With this weight, five
	// rejected replacements in a row turn replacements off.
	replacementWeight = 0.05
	// otherWeight is the weight of an ordinary success in the moving average of rejections. Once replacements are
	// turned off, about 200 ordinary successes turn them on again.
	otherWeight = 0.001
)

// replacements lets a new request take the place of a request that has just succeeded, without waiting for the
// account's interval between requests. That keeps a limit on concurrent requests fully used, and a rate that is too low
// cannot delay callers whose requests succeed. An API that requires evenly spaced requests rejects replacements, and
// then gets few of them.
//
// Each process tracks replacements separately. The zero value is ready to use, and safe for concurrent use.
type replacements struct {
	mu             sync.Mutex
	available      int
	succeededAt    time.Time
	rejectionRatio float64 // rejectionRatio is a moving average of the share of rejected replacements.
}

// noteSuccess records a successful request. The success lets one more request skip the interval, unless too many
// replacements were rejected recently.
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

// claim reports whether a request may skip the interval because another request has just succeeded. Each success can be
// claimed once.
func (r *replacements) claim() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.available == 0 || time.Since(r.succeededAt) > maxReplacementDelay {
		return false
	}
	r.available--
	return true
}

// noteRejected records that the provider has rejected a request which had skipped the interval.
func (r *replacements) noteRejected() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rejectionRatio += replacementWeight * (1 - r.rejectionRatio)
}
