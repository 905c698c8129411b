package accounts

import (
	"github.com/compozy/temporal-redis/internal/accounts/limitheader"
	"github.com/compozy/temporal-redis/internal/accounts/pace"
)

// maxBuckets is the most limits that one account keeps a copy of.
const maxBuckets = limitheader.MaxLimits

// bucket is the copy of one of the provider's limits, such as its input tokens a minute. The script account.lua uses
// only the fields up to ResetAt.
type bucket struct {
	Unit limitheader.Unit `json:"unit"`
	// Size is the most that the bucket can hold. It is less than Limit if the provider enforces a minute's limit over a
	// few seconds.
	Size float64 `json:"size"`
	// Rate is how much is refilled each second. It is 0 for a fixed window.
	Rate float64 `json:"rate"`
	Left float64 `json:"left"`
	// TTLSeconds is how much longer the bucket may delay requests, unless another response confirms the limit.
	TTLSeconds float64 `json:"valid"`
	// ResetAt is the time of the limit's reset, on the state's clock.
	ResetAt float64 `json:"reset_at"`

	Kind kind `json:"kind,omitempty"`
	// Limit is the size of the limit as the provider reports it.
	Limit float64 `json:"limit"`
	// Window is the period in seconds to which Limit applies. It is 0 unless a header has stated the period, or
	// responses have shown it.
	Window float64 `json:"window,omitempty"`
	// ResetUnit is the unit, in seconds, of a reset header that is a bare number: 0.001 means milliseconds. It is 0
	// until responses have shown the unit.
	ResetUnit float64 `json:"reset_unit,omitempty"`
	// Seen is the last remaining count that the provider reported. For a fixed window, it is the lowest count in the
	// current window. Peak is the highest remaining count that was reported, and MaxResetSeconds is the longest
	// reported time until a reset.
	Seen            float64 `json:"seen"`
	Peak            float64 `json:"peak"`
	MaxResetSeconds float64 `json:"longest_reset,omitempty"`

	// IsClosed means that a fixed window is used up, so that requests wait for its reset.
	IsClosed bool `json:"is_closed,omitempty"`
	// IsEnforced means that the provider has rejected a request because this limit was used up.
	IsEnforced bool `json:"is_enforced,omitempty"`
	// CountsMaxTokens means that a rejection has shown that the provider counts max_tokens against this limit.
	CountsMaxTokens bool `json:"counts_max_tokens,omitempty"`
	// IsUnitless means that the headers do not say what the limit counts, which is usual outside of model providers.
	IsUnitless bool `json:"is_unitless,omitempty"`
	// HasOnlyRemaining means that the headers give a remaining count, but neither a unit nor the size of the limit.
	HasOnlyRemaining bool `json:"is_sizeless,omitempty"`
	// Unreported is the number of successes in a row whose headers did not report this limit.
	Unreported int `json:"unreported,omitempty"`
}

// kind is the way in which a bucket regains the capacity that requests have used.
type kind int

const (
	// refilling is a token bucket, which refills steadily. This kind is assumed for the limits of model providers, and
	// for all limits that report no reset.
	refilling kind = iota
	// window is a fixed window, which regains all its capacity at its reset, and nothing before. Waiting for the reset
	// is safe for the other kinds too. So this kind is assumed for the limits of ordinary APIs that report a reset,
	// until responses contradict the assumption.
	window
	// sliding is a limit that seemed to be a fixed window, but was far from full after its reset. It is treated as
	// refilling steadily.
	sliding
	// movingReset is a limit that seemed to be a fixed window, but whose reset moves later as requests use the limit.
	// It is treated as refilling steadily.
	movingReset
)

// reserve returns how much of the bucket stays free for wrong estimates and for other programs. The reserve is a share
// of one minute's refill at most. So a daily limit is used up almost completely, and a fixed window, which does not
// refill, has no reserve.
func (b bucket) reserve() float64 { return reserveShare * min(b.Size, 60*b.Rate) }

// mayBeOfOnePath reports whether the bucket delays requests noticeably, although its limit may apply to only one URL
// path. That is possible if the headers give nothing but a remaining count (see probes.go).
func (b bucket) mayBeOfOnePath() bool {
	return b.HasOnlyRemaining && b.delay(maxUrgentPriority+1, cost{requests: 1}, cost{}) > 2*pace.StartIntervalSeconds
}

// resetsEachSecond reports whether the reported reset is always one second away. Such headers do not show when the
// current window began. So the window reopens on a timer: waiting for a response after each reset would leave much of
// the second unused.
func (b bucket) resetsEachSecond() bool { return b.IsUnitless && b.MaxResetSeconds == 1 }

// isOverdue reports whether a fixed window is still empty well after its reset. That happens while long calls are in
// flight, because no response has refilled the copy yet. A window of one second is overdue as soon as it resets.
func (b bucket) isOverdue(now float64) bool {
	due := b.ResetAt + resetToleranceSeconds
	if b.resetsEachSecond() {
		due = b.ResetAt - timerSlackSeconds
	}
	return b.Kind == window && b.IsUnitless && b.Left < 1 && b.TTLSeconds == 0 && now > due
}

// reopened returns the fixed window as it is after a reset: full again.
func (b bucket) reopened(now float64) bucket {
	b.Size = max(b.Size, b.Limit)
	b.Left, b.TTLSeconds, b.IsClosed = b.Size, 0, false
	if b.resetsEachSecond() {
		b.TTLSeconds = b.MaxResetSeconds + timerSlackSeconds
	}
	b.ResetAt = now + b.TTLSeconds
	return b
}

// missing returns how much the bucket lacks for a request that costs own, if requests that cost ahead go first and the
// reserve stays free. The result is 0 or less if the bucket has enough.
func (b bucket) missing(priority int, own, ahead cost) float64 {
	reserve := b.reserve()
	if priority <= maxUrgentPriority {
		reserve /= 2
	}
	return min(own[b.Unit]+reserve, b.Size) + ahead[b.Unit] - b.Left
}

// delay returns how many seconds a request that costs own has to wait for this bucket, if requests that cost ahead go
// first.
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
