package accounts

import (
	"cmp"
	"math"

	"github.com/compozy/temporal-redis/internal/accounts/limitheader"
)

// These constants are lengths of time, in seconds.
const (
	minute = 60.0
	hour   = 60 * minute
	day    = 24 * hour
)

const (
	// maxMinuteSeconds is the longest reset that a per-minute limit can report, allowing for rounding.
	maxMinuteSeconds = 65.0
	// maxWindowSeconds is the longest reset that is believed. It also bounds the TTL of an account in Redis, because an
	// account is kept until its windows reset.
	maxWindowSeconds = 32 * day
	// resetToleranceSeconds is how far two responses may disagree about the time of the same reset. Resets are rounded,
	// and clocks differ.
	resetToleranceSeconds = 2.5
)

// observation is one limit that a response has reported, together with the facts about the request that are needed to
// correct the limit's bucket. Its points in time are on the state's clock, and its durations are seconds.
type observation struct {
	limitheader.ReportedLimit
	status     int
	isRejected bool
	retryAfter float64
	maxWait    float64

	isUncharged bool   // The request was charged to another account, so this bucket has not counted it.
	cost        cost   // cost is the estimated cost of the request.
	granted     bucket // granted is the bucket just after the request was charged, or zero if it did not exist.
	takenSince  cost   // takenSince is the cost of the requests that were granted after this one.
	sentAt      float64
	arrivedAt   float64
	now         float64 // now is later than arrivedAt if the write to Redis was delayed.
}

func (o observation) latency() float64 { return max(o.arrivedAt-o.sentAt, 0) }
func (o observation) hasReset() bool   { return o.Reset.Form != limitheader.NoTime }
func (o observation) need() float64    { return max(o.cost[o.Unit], 1) }

// resetAt returns the time of the reported reset on the state's clock. The limiter of an ordinary API writes its
// headers before the request is processed, so its countdown starts when the request was sent. The countdowns of model
// providers and of rejections start when the response arrived.
func (o observation) resetAt() float64 {
	// inTransit allows for the time that a request needs to reach the limiter. The allowance is smaller for a short
	// window, of which it would waste too much.
	inTransit := min(0.25, o.Reset.Seconds/20)
	if o.NamesUnit || o.isRejected || o.Reset.Form == limitheader.Instant {
		return o.arrivedAt + o.Reset.Seconds
	}
	return min(o.sentAt+inTransit, o.arrivedAt) + o.Reset.Seconds
}

// mayHaveConstantReset reports whether the reset is a whole number of minutes away. Some APIs that refill steadily
// report such a constant in every response, for example "an hour from now".
func (o observation) mayHaveConstantReset() bool {
	return math.Abs(math.Remainder(o.Reset.Seconds, minute)) <= resetToleranceSeconds/2
}

// mayRefill reports whether a bucket that counts as a fixed window may in fact refill steadily. The signs are a reset
// that is a whole number of minutes away, and that has not come closer since earlier responses. The header was written
// at some moment during the call, so both comparisons allow for the call's latency.
func (o observation) mayRefill(b bucket) bool {
	toWholeMinutes := math.Ceil((o.Reset.Seconds-resetToleranceSeconds/2)/minute)*minute - o.Reset.Seconds
	hasComeCloser := b.MaxResetSeconds-o.Reset.Seconds >= resetToleranceSeconds+o.latency()
	return o.hasReset() && toWholeMinutes <= resetToleranceSeconds/2+o.latency() && !hasComeCloser
}

// explainsRejection reports whether this limit has caused the request's rejection: less remains than the request costs,
// although the request would fit into the full limit.
func (o observation) explainsRejection() bool {
	return o.isRejected && o.Remaining < o.need() && (o.Limit == 0 || o.need() <= o.Limit)
}

// isTooLarge reports whether the request was rejected because it costs more than the whole limit. That is only assumed
// if the limit was almost unused.
func (o observation) isTooLarge() bool {
	const nearlyFull = 0.8
	return o.isRejected && o.Limit > 0 && o.need() > o.Limit && o.Remaining >= nearlyFull*o.Limit
}

// correct returns the bucket b, updated with the reported limit. It also reports whether this limit has caused the
// request's rejection. b is zero if the limit is reported for the first time.
func (o observation) correct(b bucket) (_ bucket, explainsRejection bool) {
	b = o.withLimit(b)
	isNew := b.Size == 0
	b = o.withResetUnit(b)
	if b.ResetUnit > 0 && o.Reset.Form == limitheader.BareNumber {
		o.Reset.Seconds *= b.ResetUnit
	}
	o.Reset.Seconds = min(o.Reset.Seconds, maxWindowSeconds)
	if o.isOfEarlierWindow(b) {
		return b, false
	}

	b = o.withUnit(b, isNew)
	o.Unit = b.Unit
	b.IsEnforced = b.IsEnforced || o.explainsRejection()
	b.MaxResetSeconds = max(b.MaxResetSeconds, o.Reset.Seconds)
	b.Window = cmp.Or(o.WindowSeconds, b.Window)
	kind := o.kindOf(b, isNew)
	if kind == window {
		b = o.asWindow(b)
	} else {
		b = o.asRefilling(b, kind)
	}
	b.Peak = max(b.Peak, o.Remaining)
	if o.contradicts(b) {
		// The provider does not enforce this limit. So the bucket delays no request, until a response reports a
		// remaining count above 0 or is a rejection.
		b.Left, b.TTLSeconds, b.IsClosed = b.Size, 0, false
	}
	return b, o.explainsRejection()
}

// withLimit stores the reported limit in the bucket. If the limit has changed, the bucket's size and kind are reset, so
// that they are learned again.
func (o observation) withLimit(b bucket) bucket {
	if o.Limit == 0 {
		// Some providers, such as Azure, may report only the remaining count. The limit is then at least that count
		// plus the request's cost.
		b.Limit = max(b.Limit, o.Remaining+o.cost[o.Unit])
		return b
	}
	if o.Limit != b.Limit {
		b.Limit, b.Size, b.Peak, b.Kind = o.Limit, 0, 0, refilling
	}
	return b
}

// withResetUnit learns the unit of a window's reset header that is a bare number. Seconds are assumed at first. If the
// reset approaches much faster than time passes, the unit is milliseconds. If a request is then rejected well after the
// supposed reset, the unit goes back to seconds for good.
func (o observation) withResetUnit(b bucket) bucket {
	const millisecond, wellAfter = 0.001, 0.5
	isSameWindow := o.granted.ResetAt == b.ResetAt && o.Remaining < b.Seen
	switch {
	case b.Kind != window || o.Reset.Form != limitheader.BareNumber:
	case b.ResetUnit == 0 && isSameWindow && b.ResetAt-o.resetAt() > 4*resetToleranceSeconds:
		b.ResetUnit, b.ResetAt, b.MaxResetSeconds = millisecond, 0, 0
	case b.ResetUnit == millisecond && o.explainsRejection() && o.sentAt > b.ResetAt+wellAfter:
		b.ResetUnit = 1
	}
	return b
}

// isOfEarlierWindow reports whether the response is about a window that has ended, while the bucket already follows the
// next window. That happens when a slow call is overtaken by later calls.
func (o observation) isOfEarlierWindow(b bucket) bool {
	wasSentBefore := o.granted.Kind == window && o.granted.ResetAt < b.ResetAt
	return b.Kind == window && o.hasReset() && wasSentBefore && o.resetAt() < b.ResetAt-min(resetToleranceSeconds, b.MaxResetSeconds/2)
}

// withUnit sets the unit of a bucket. For a limit on tokens, it learns whether the provider counts a request's
// max_tokens, or only its input. A new bucket assumes that max_tokens counts.
func (o observation) withUnit(b bucket, isNew bool) bucket {
	switch {
	case o.Unit != inputAndOutput:
		b.Unit = o.Unit
	case o.explainsRejection() && o.Remaining >= o.cost[input] && !isNew && b.Unit == input:
		b.Unit, b.CountsMaxTokens = inputAndOutput, true
	case !b.CountsMaxTokens && o.fellTooLittle(b):
		b.Unit = input
	case isNew:
		b.Unit = inputAndOutput
	}
	return b
}

// fellTooLittle reports whether the remaining count is so high that the provider cannot have counted max_tokens. A low
// count would not prove the opposite, because other programs may use the same key.
func (o observation) fellTooLittle(b bucket) bool {
	const (
		least = 50    // A difference of fewer tokens is lost in the rounding of the headers.
		most  = 16384 // Cerebras counts no more than this many of a request's max_tokens.
	)
	mayHaveBeenReset := b.Kind == window && o.granted.ResetAt <= o.arrivedAt+resetToleranceSeconds
	if o.status >= 300 || o.Limit == 0 || mayHaveBeenReset {
		return false
	}
	// The headers may show the remaining count at the start of the call, or at its end. By the end, later requests have
	// lowered the count, and the refill has raised it. leastFall is the smaller of the two expected falls.
	own := min(o.cost[inputAndOutput]-o.cost[input], most)
	later := o.takenSince[inputAndOutput] - o.takenSince[input]
	refilled := o.latency() * max(b.Rate, o.Limit/cmp.Or(o.WindowSeconds, minute))
	leastFall := min(own, own+later-refilled)
	return leastFall >= least && o.Limit-o.Remaining < leastFall/2
}

// kindOf decides how a bucket refills, from its previous kind and from what this response shows.
func (o observation) kindOf(b bucket, isNew bool) kind {
	namesTimes := o.explainsRejection() && o.retryAfter > 0 && o.Reset.Seconds > resetToleranceSeconds
	needsWholeReset := namesTimes && o.retryAfter >= o.Reset.Seconds-resetToleranceSeconds && o.need() < b.Limit/2
	hasStayed := math.Abs(o.resetAt()-o.granted.ResetAt) <= resetToleranceSeconds
	hasStoppedMoving := b.Kind == movingReset && o.granted.Kind == movingReset && hasStayed
	switch {
	case !o.hasReset() && b.Kind == window && b.ResetAt > o.arrivedAt:
		return window
	case !o.hasReset(), o.Unit == output:
		// A limit on output always counts as refilling, because output is charged after the call, and can overdraw
		// the limit.
		return refilling
	case namesTimes && o.retryAfter < o.Reset.Seconds-resetToleranceSeconds && (isNew || b.Kind == window):
		return movingReset
	case isNew, b.Kind == refilling && !o.NamesUnit:
		return o.firstKind()
	case b.Kind == sliding && o.explainsRejection() && o.granted.Kind == sliding:
		return window
	case hasStoppedMoving && o.explainsRejection() && (o.retryAfter == 0 || needsWholeReset):
		return window
	case b.Kind == refilling && needsWholeReset && b.MaxResetSeconds > 4*resetToleranceSeconds:
		return window
	case b.Kind == window:
		return o.kindOfWindow(b)
	}
	return b.Kind
}

// firstKind guesses how a newly reported limit with a reset refills. The limit of an ordinary API is a fixed window.
// The limit of a model provider refills steadily, unless its reset is later than a steady refill would explain.
func (o observation) firstKind() kind {
	if !o.NamesUnit {
		return window
	}
	if o.Limit == 0 || o.Reset.Form == limitheader.Duration {
		return refilling
	}
	untilFull := (o.Limit - o.Remaining) * cmp.Or(o.WindowSeconds, minute) / o.Limit
	if o.Reset.Seconds > untilFull+resetToleranceSeconds {
		return window
	}
	return refilling
}

// kindOfWindow checks a bucket that counts as a fixed window. It returns movingReset if the reset has moved later
// before it was due, sliding if the limit was far from full after its reset, and otherwise window.
func (o observation) kindOfWindow(b bucket) kind {
	isPending := b.ResetAt > o.arrivedAt+resetToleranceSeconds
	hasMoved := o.resetAt()-o.latency() > b.ResetAt+resetToleranceSeconds
	if isPending && hasMoved && (o.Remaining <= b.Seen || o.mayHaveConstantReset()) {
		return movingReset
	}
	wasSentAtReset := o.sentAt >= b.ResetAt && o.sentAt < b.ResetAt+2*resetToleranceSeconds
	hasWaitedForReset := o.granted.Kind == window && o.granted.IsClosed && wasSentAtReset
	if hasWaitedForReset && !b.resetsEachSecond() && o.Remaining+o.need()+o.takenSince[o.Unit] < b.Peak/2 {
		return sliding
	}
	return window
}

// asWindow updates a bucket that is a fixed window. Requests may use all that remains. Then they wait for the reset,
// after which they start one by one until a response reports the next window.
func (o observation) asWindow(b bucket) bucket {
	if o.hasReset() && o.resetAt() < o.arrivedAt {
		// The call took so long that the window in its headers has already ended.
		if b.Kind == window && (b.ResetAt > o.arrivedAt || b.resetsEachSecond()) {
			return b
		}
		b.Kind, b.Rate, b.Size = window, 0, max(b.Limit, 1)
		return b.reopened(o.arrivedAt)
	}
	isSame := b.Kind == window && b.ResetAt > o.arrivedAt && (!o.hasReset() || math.Abs(o.resetAt()-b.ResetAt) <= resetToleranceSeconds)
	if isSame && o.Reset.Form == limitheader.Instant && o.resetAt() > b.ResetAt+0.9 {
		// A reset date that is about a second later belongs to the next window. The usual tolerance would confuse
		// windows that last only a second or two.
		isSame = false
	}
	left := max(o.Remaining-o.takenSince[o.Unit], 0)
	wasProbe := o.granted.TTLSeconds == 0 && o.granted.Left < o.need()
	switch {
	case !isSame:
		b.ResetAt, b.Seen, b.Left, b.TTLSeconds, b.IsClosed = o.resetAt(), o.Remaining, left, 0, false
	case o.isUncharged:
		b.Seen, b.Left = min(b.Seen, o.Remaining), min(max(b.Left-o.cost[o.Unit], 0), o.Remaining)
	case wasProbe:
		// The request was sent although the copy was empty, to find out what remains. The provider may have counted
		// less than the copy, so its count replaces the copy's.
		b.Seen, b.Left, b.TTLSeconds, b.IsClosed = o.Remaining, left, 0, false
	default:
		// Responses can arrive out of order, so a higher remaining count within one window is outdated, and is ignored.
		b.Seen, b.Left = min(b.Seen, o.Remaining), min(b.Left, o.Remaining)
	}
	b.Kind, b.Rate, b.Size = window, 0, max(b.Limit, o.Remaining, 1)

	untilReset := max(b.ResetAt-o.now, 0)
	if o.Reset.Form == limitheader.Instant {
		untilReset += min(1.1, b.MaxResetSeconds/3)
	}
	// A header alone must not make requests fail. So if the reset is beyond MaxWait, requests wait for it only after a
	// rejection has shown that the provider enforces the limit.
	isTrusted := b.IsEnforced || (b.Peak >= 1 && untilReset < o.maxWait)
	switch {
	case b.Seen >= o.need():
		// The provider reports room. If the copy is empty anyway, requests are in flight or the copy is wrong. So the
		// bucket delays requests only briefly, until further responses have arrived.
		b.TTLSeconds = max(b.TTLSeconds, min(max(1, 2*o.latency()), untilReset, o.maxWait))
	case isTrusted && untilReset > o.maxWait && o.mayRefill(b):
		// Wait for only a few seconds. The next response then shows whether the reset comes closer, as the reset of a
		// fixed window does.
		b.TTLSeconds, b.IsClosed = min(2*resetToleranceSeconds, o.maxWait), false
	case isTrusted:
		b.TTLSeconds, b.IsClosed = min(untilReset, o.maxWait), true
	default:
		b.TTLSeconds = 0
	}
	return b
}

// asRefilling updates a bucket that refills steadily. It derives the bucket's size, refill rate and current level from
// the reported limit.
func (o observation) asRefilling(b bucket, k kind) bucket {
	if !o.hasReset() && o.WindowSeconds == 0 {
		b.Window = o.learnedWindow(b)
	}
	rate := b.Limit / cmp.Or(b.Window, minute)
	used := b.Limit - o.Remaining
	size := max(b.Limit, min(o.Remaining, 2*b.Limit))
	switch {
	case !o.hasReset():
	case k == sliding:
		rate = b.Limit / cmp.Or(o.WindowSeconds, max(b.MaxResetSeconds, 1))
	case o.WindowSeconds == 0 && (k == movingReset || o.Reset.Seconds > maxMinuteSeconds):
		// The limit applies to an unknown period, such as a day. So derive the rate from the time that the used part
		// needs to refill.
		if used > 0 && o.Reset.Seconds >= 0.001 {
			rate = used / o.Reset.Seconds
		}
	case k == refilling:
		// A provider may enforce a minute's limit over a few seconds. The real size is what the bucket will hold at its
		// reset.
		size = min(o.Remaining+rate*o.Reset.Seconds, size)
	}
	// The remaining count and the reset are both rounded, so the bucket keeps the largest size that they have implied.
	b.Size = max(min(b.Size, 2*b.Limit), size, 1)
	if o.hasReset() && b.Window == 0 && b.MaxResetSeconds <= limitheader.ShortResetSeconds {
		// Every reset so far was only a moment away, so the bucket refills to its peak at least that fast.
		rate = max(rate, (b.Peak-o.Remaining)/(o.Reset.Seconds+1))
	}
	b.Kind, b.Rate, b.IsClosed = k, max(rate, 1/maxWindowSeconds), false
	b.Left, b.Seen = o.level(b), o.Remaining
	b.TTLSeconds, b.ResetAt = o.maxWait, o.resetAt()
	return b
}

// learnedWindow returns the period, in seconds, of a limit whose headers give neither a window nor a reset. A minute is
// assumed at first. The period shrinks if the limit refills faster than expected, and grows again after a rejection.
func (o observation) learnedWindow(b bucket) float64 {
	const step = 4
	assumed := cmp.Or(o.granted.Window, minute)
	seemedEmpty := o.granted.Size > 0 && o.granted.Left+o.granted.Rate*o.latency() < b.Limit/4
	switch {
	case o.explainsRejection() && b.Window > 0:
		return min(assumed*step, minute)
	case !o.isRejected && seemedEmpty && o.Remaining+o.need() > b.Limit*3/4:
		return max(assumed/step, 1)
	}
	return b.Window
}

// level estimates what is left in a bucket now. The headers may show the remaining count at the start of the call or at
// its end, so level computes both cases, and returns the lower result.
func (o observation) level(b bucket) float64 {
	takenSince := o.takenSince[b.Unit]
	if o.granted.Size > 0 && o.granted.Unit == b.Unit {
		// If the provider has counted less than the copy did, the estimates are too high, as they are for cached
		// prompts. So scale down the estimates of the later requests by the same ratio.
		counted, estimated := max(b.Size-o.Remaining, 0), max(b.Size-o.granted.Left, 0)
		takenSince *= min((counted+b.reserve())/(estimated+b.reserve()), 1)
	} else if !o.isRejected && o.cost[b.Unit] > b.Size {
		// The bucket did not exist yet, so requests were charged with their full estimates. This request succeeded with
		// an estimate larger than the whole bucket. So the estimates of the later requests are probably far too high as
		// well, and are scaled down.
		takenSince *= reserveShare * b.Size / o.cost[b.Unit]
	}
	ifOfRequest := o.Remaining + b.Rate*o.latency() - takenSince
	return max(min(ifOfRequest, o.Remaining, b.Size), 0)
}

// contradicts reports whether the provider keeps accepting requests while it reports that nothing remains. Such a limit
// is not enforced, and must not delay requests.
func (o observation) contradicts(b bucket) bool {
	staysEmpty := o.granted.Size > 0 && o.granted.Seen < 1 && o.Remaining < 1
	if b.IsEnforced || o.status >= 300 || b.Unit == output || !staysEmpty {
		return false
	}
	if b.Kind == window {
		return b.Peak < 1 || o.sentAt < o.granted.ResetAt
	}
	// A request waits until the reserve has refilled. If the reserve holds two requests, a real limit would have
	// reported a remaining count above 0.
	return b.Peak < 1 || b.reserve() >= 2*o.need()
}
