package accounts

import (
	"github.com/compozy/temporal-redis/internal/accounts/limitheader"
	"github.com/compozy/temporal-redis/internal/accounts/pace"
)

// maxBuckets bounds the buckets of an account.
const maxBuckets = limitheader.MaxLimits

// bucket is the copy of one of the provider's limits. Redis' script needs only its first fields.
type bucket struct {
	Unit       limitheader.Unit `json:"unit"`
	Size       float64          `json:"size"` // less than Limit if that is enforced over seconds
	Rate       float64          `json:"rate"` // of the refill, a second; 0 for a window
	Left       float64          `json:"left"`
	TTLSeconds float64          `json:"valid"`    // how much longer it may hold requests back, unless a response confirms it
	ResetAt    float64          `json:"reset_at"` // on the state's clock

	Kind      kind    `json:"kind,omitempty"`
	Limit     float64 `json:"limit"`                // as the provider reports it
	Window    float64 `json:"window,omitempty"`     // the seconds for which Limit is, if they were stated or learned
	ResetUnit float64 `json:"reset_unit,omitempty"` // of a bare reset, in seconds; 0 until responses have shown it
	// Seen is the remaining count that was reported last, or the lowest one of a window. Peak is the highest of all, and
	// MaxResetSeconds the longest time until a reset.
	Seen            float64 `json:"seen"`
	Peak            float64 `json:"peak"`
	MaxResetSeconds float64 `json:"longest_reset,omitempty"`

	IsClosed         bool `json:"is_closed,omitempty"`         // a window that has nothing more before its reset
	IsEnforced       bool `json:"is_enforced,omitempty"`       // a request was rejected because it was empty
	CountsMaxTokens  bool `json:"counts_max_tokens,omitempty"` // a rejection has shown that
	IsUnitless       bool `json:"is_unitless,omitempty"`       // its headers do not say what they count, as those of ordinary APIs
	HasOnlyRemaining bool `json:"is_sizeless,omitempty"`       // nor do they give a limit
	Unreported       int  `json:"unreported,omitempty"`        // successes in a row whose headers lacked it
}

// kind is how a bucket gets back what was taken.
type kind int

const (
	// refilling is assumed without a reset, and for the headers of model providers.
	refilling kind = iota
	// window gets everything back at its reset, and nothing before. To wait for that is also safe for the other kinds,
	// so it is assumed for all other headers, until responses contradict it.
	window
	// sliding was taken for a window, but was far from full after its reset.
	sliding
	// movingReset was taken for a window, but its reset has moved later with its use. It refills.
	movingReset
)

// reserve is bounded by the refill, so that a limit for a day is used up, and so is a window.
func (b bucket) reserve() float64 { return reserveShare * min(b.Size, 60*b.Rate) }

// mayBeOfOnePath reports whether the bucket holds requests back, although their paths may have limits of their own.
func (b bucket) mayBeOfOnePath() bool {
	return b.HasOnlyRemaining && b.delay(maxUrgentPriority+1, cost{requests: 1}, cost{}) > 2*pace.StartIntervalSeconds
}

// resetsEachSecond reports whether a window always resets in one second. Its headers then say nothing about when it began, and
// waiting for a response after each reset would leave much of it unused.
func (b bucket) resetsEachSecond() bool { return b.IsUnitless && b.MaxResetSeconds == 1 }

// isOverdue reports whether a window is still empty well after its reset, as it is while long calls are in flight.
// A window of one second is overdue at its reset.
func (b bucket) isOverdue(now float64) bool {
	due := b.ResetAt + resetToleranceSeconds
	if b.resetsEachSecond() {
		due = b.ResetAt - timerSlackSeconds
	}
	return b.Kind == window && b.IsUnitless && b.Left < 1 && b.TTLSeconds == 0 && now > due
}

// reopened returns a window that is full again.
func (b bucket) reopened(now float64) bucket {
	b.Size = max(b.Size, b.Limit)
	b.Left, b.TTLSeconds, b.IsClosed = b.Size, 0, false
	if b.resetsEachSecond() {
		b.TTLSeconds = b.MaxResetSeconds + timerSlackSeconds
	}
	b.ResetAt = now + b.TTLSeconds
	return b
}

// missing returns how much a bucket lacks for a request with this priority and cost.
func (b bucket) missing(priority int, own, ahead cost) float64 {
	reserve := b.reserve()
	if priority <= maxUrgentPriority {
		reserve /= 2
	}
	return min(own[b.Unit]+reserve, b.Size) + ahead[b.Unit] - b.Left
}

// delay returns for how many seconds the bucket holds such a request back.
func (b bucket) delay(priority int, own, ahead cost) float64 {
	missing := b.missing(priority, own, ahead)
	switch {
	case missing <= 0:
		return 0
	case b.Rate == 0:
		return b.TTLSeconds
	}
	return min(missing/b.Rate, b.TTLSeconds)
}
