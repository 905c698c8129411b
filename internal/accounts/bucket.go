package accounts

import (
	"github.com/compozy/temporal-redis/internal/accounts/limitheader"
	"github.com/compozy/temporal-redis/internal/accounts/pace"
)

// maxBuckets is the maximum number of rate limits that one account tracks.
const maxBuckets = limitheader.MaxLimits

// bucket tracks one of the provider's rate limits, such as input tokens a minute: how much is left, and how the limit
// refills. The script account.lua uses only the fields up to ResetAt.
type bucket struct {
	Unit limitheader.Unit `json:"unit"`
	// Size is the most that the bucket can hold. It is less than Limit if the provider allows only short bursts, such
	// as 10 requests at a time under a limit of 600 a minute.
	Size float64 `json:"size"`
	// Rate is how much is refilled each second. It is 0 for a fixed window.
	Rate float64 `json:"rate"`
	Left float64 `json:"left"`
	// TTLSeconds is how much longer the bucket may delay requests. At 0, even an empty bucket lets requests pass.
	// Responses that report the limit renew the TTL.
	TTLSeconds float64 `json:"valid"`
	// ResetAt is the time at which the limit resets, as a value of state.Clock.
	ResetAt float64 `json:"reset_at"`

	Kind kind `json:"kind,omitempty"`
	// Limit is the size of the limit as the provider reports it.
	Limit float64 `json:"limit"`
	// Window is the period in seconds to which Limit applies. It is 0 unless a header has stated the period, or
	// responses have shown it.
	Window float64 `json:"window,omitempty"`
	// ResetUnit is the factor that converts a reset header without a unit, such as "500", to seconds: 0.001 if the
	// header is in milliseconds. It is 0 until responses have shown the unit.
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
	// Unreported is the number of successful responses in a row whose headers did not mention this limit.
	Unreported int `json:"unreported,omitempty"`
}

// kind is the way in which a bucket regains the capacity that requests have used.
type kind int

const (
	// refilling is a token bucket, which refills steadily. This kind is assumed for the limits of model providers, and
	// for all limits that report no reset.
	refilling kind = iota
	// window is a fixed window, which regains all its capacity at its reset, and nothing before. This kind is assumed
	// for limits that report a reset, except at model providers, until responses contradict the assumption. A wrong
	// assumption is safe, because the other kinds also have room after their reset.
	window
	// sliding is a limit that seemed to be a fixed window, but was far from full after its reset. It is treated as
	// refilling steadily.
	sliding
	// movingReset is a limit that seemed to be a fixed window, but whose reset moves later as requests use the limit.
	// It is treated as refilling steadily.
	movingReset
)

// reserve returns how much of the bucket stays unused, as a margin for wrong cost estimates and for other programs with
// the same API key. It is 10 % of the bucket's size or of one minute's refill, whichever is less. So a daily limit is
// used up almost completely, and a fixed window, which does not refill, has no reserve.
func (b bucket) reserve() float64 { return reserveShare * min(b.Size, 60*b.Rate) }

// mayBeOfOnePath reports whether the bucket may be delaying requests needlessly, because its limit may apply to only
// one URL path. It is true if the headers give only a remaining count, and a request would wait for over 0.4 s (see
// probes.go).
func (b bucket) mayBeOfOnePath() bool {
	return b.HasOnlyRemaining && b.delay(maxUrgentPriority+1, cost{requests: 1}, cost{}) > 2*pace.StartIntervalSeconds
}

// resetsEachSecond reports whether the API always reports its reset as one second away. Such headers do not show when
// the current window began. So the bucket is refilled about once a second without waiting for a response, because that
// wait would leave much of each second unused.
func (b bucket) resetsEachSecond() bool { return b.IsUnitless && b.MaxResetSeconds == 1 }

// isOverdue reports whether the bucket of a fixed window is still empty well after the window's reset. Normally the
// next response refills the bucket, but slow calls can delay that response. A window of one second is overdue as soon
// as it resets.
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

// missing returns how many more requests or tokens the bucket has to hold before a request may be sent. own is the
// request's cost, and ahead is the cost of the requests that go first. The bucket has to cover both, plus its reserve.
// The result is 0 or less if the bucket has enough.
func (b bucket) missing(priority int, own, ahead cost) float64 {
	reserve := b.reserve()
	if priority <= maxUrgentPriority {
		reserve /= 2
	}
	return min(own[b.Unit]+reserve, b.Size) + ahead[b.Unit] - b.Left
}

// delay returns how many seconds a request has to wait for this bucket. own is the request's cost, and ahead is the
// total cost of the requests that go first.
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
