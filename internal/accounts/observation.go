package accounts

import (
	"cmp"
	"math"

	"github.com/compozy/temporal-redis/internal/accounts/limitheader"
)

// Lengths of time, in seconds.
const (
	minute = 60.0
	hour   = 60 * minute
	day    = 24 * hour
)

const (
	// maxMinuteSeconds is the most seconds that a bucket for a minute needs to refill, with room for rounding.
	maxMinuteSeconds = 65.0
	// maxWindowSeconds bounds resets, and so the TTL of an account.
	maxWindowSeconds = 32 * day
	// resetToleranceSeconds is how far two reports of one instant may differ: they are rounded, and clocks differ.
	resetToleranceSeconds = 2.5
)

// observation is one reported limit of a response, with all that is needed to correct its bucket. Its times are readings of
// the state's clock, or seconds.
type observation struct {
	limitheader.ReportedLimit
	status     int
	isRejected bool
	retryAfter float64
	maxWait    float64

	isUncharged bool   // it was charged to another account
	cost        cost   // the request's estimate
	granted     bucket // the copy just after the request was charged; zero if there was none
	takenSince  cost   // by later requests
	sentAt      float64
	arrivedAt   float64
	now         float64 // later than arrivedAt if the write to Redis was delayed
}

func (o observation) latency() float64 { return max(o.arrivedAt-o.sentAt, 0) }
func (o observation) hasReset() bool   { return o.Reset.Form != limitheader.NoTime }
func (o observation) need() float64    { return max(o.cost[o.Unit], 1) }

// resetAt returns the time of the reset. The limiter of an ordinary API writes its headers before the work begins.
func (o observation) resetAt() float64 {
	inTransit := min(0.25, o.Reset.Seconds/20) // until a request has reached that limiter; a short window cannot spare much
	if o.NamesUnit || o.isRejected || o.Reset.Form == limitheader.Instant {
		return o.arrivedAt + o.Reset.Seconds
	}
	return min(o.sentAt+inTransit, o.arrivedAt) + o.Reset.Seconds
}

// mayHaveConstantReset reports whether the reset is whole minutes away. Some APIs that refill steadily always report that.
func (o observation) mayHaveConstantReset() bool {
	return math.Abs(math.Remainder(o.Reset.Seconds, minute)) <= resetToleranceSeconds/2
}

// mayRefill reports whether a window may have such a constant reset, because it has not come closer yet. The header
// was written at some moment of the call, so the reset can seem nearer by the call's latency.
func (o observation) mayRefill(b bucket) bool {
	toWholeMinutes := math.Ceil((o.Reset.Seconds-resetToleranceSeconds/2)/minute)*minute - o.Reset.Seconds
	hasComeCloser := b.MaxResetSeconds-o.Reset.Seconds >= resetToleranceSeconds+o.latency()
	return o.hasReset() && toWholeMinutes <= resetToleranceSeconds/2+o.latency() && !hasComeCloser
}

// explainsRejection reports whether the bucket explains a rejection: it has less than the cost, which it could hold.
func (o observation) explainsRejection() bool {
	return o.isRejected && o.Remaining < o.need() && (o.Limit == 0 || o.need() <= o.Limit)
}

// isTooLarge reports whether a request was rejected that the bucket cannot hold, although it was nearly full.
func (o observation) isTooLarge() bool {
	const nearlyFull = 0.8
	return o.isRejected && o.Limit > 0 && o.need() > o.Limit && o.Remaining >= nearlyFull*o.Limit
}

// correct returns the bucket after the observation, and whether the bucket explains a rejection. b is zero if it is new.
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
	if o.contradicts(b) { // it holds nothing back, until a response reports a remaining count or is a rejection
		b.Left, b.TTLSeconds, b.IsClosed = b.Size, 0, false
	}
	return b, o.explainsRejection()
}

// withLimit forgets the size of a bucket whose limit has changed.
func (o observation) withLimit(b bucket) bucket {
	if o.Limit == 0 { // Azure may report only what remains
		b.Limit = max(b.Limit, o.Remaining+o.cost[o.Unit])
		return b
	}
	if o.Limit != b.Limit {
		b.Limit, b.Size, b.Peak, b.Kind = o.Limit, 0, 0, refilling
	}
	return b
}

// withResetUnit learns that the bare reset of a window is in milliseconds, if it comes far closer than time has passed.
// It takes that back for good if the window is still empty well after such a reset.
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

// isOfEarlierWindow reports whether the response comes after one from the next window.
func (o observation) isOfEarlierWindow(b bucket) bool {
	wasSentBefore := o.granted.Kind == window && o.granted.ResetAt < b.ResetAt
	return b.Kind == window && o.hasReset() && wasSentBefore && o.resetAt() < b.ResetAt-min(resetToleranceSeconds, b.MaxResetSeconds/2)
}

// withUnit learns whether max_tokens counts. At first it does.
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

// fellTooLittle reports whether the remaining count would be far lower if the provider had counted max_tokens. A large
// fall proves nothing, since others may use the key.
func (o observation) fellTooLittle(b bucket) bool {
	const (
		least = 50    // less is lost in rounding
		most  = 16384 // Cerebras counts no more than that
	)
	mayHaveBeenReset := b.Kind == window && o.granted.ResetAt <= o.arrivedAt+resetToleranceSeconds
	if o.status >= 300 || o.Limit == 0 || mayHaveBeenReset {
		return false
	}
	// The reported limit shows the moment of the request, or that of the response.
	own := min(o.cost[inputAndOutput]-o.cost[input], most)
	later := o.takenSince[inputAndOutput] - o.takenSince[input]
	refilled := o.latency() * max(b.Rate, o.Limit/cmp.Or(o.WindowSeconds, minute))
	leastFall := min(own, own+later-refilled)
	return leastFall >= least && o.Limit-o.Remaining < leastFall/2
}

// kindOf returns the kind of a bucket after the observation.
func (o observation) kindOf(b bucket, isNew bool) kind {
	namesTimes := o.explainsRejection() && o.retryAfter > 0 && o.Reset.Seconds > resetToleranceSeconds
	needsWholeReset := namesTimes && o.retryAfter >= o.Reset.Seconds-resetToleranceSeconds && o.need() < b.Limit/2
	hasStayed := math.Abs(o.resetAt()-o.granted.ResetAt) <= resetToleranceSeconds
	hasStoppedMoving := b.Kind == movingReset && o.granted.Kind == movingReset && hasStayed
	switch {
	case !o.hasReset() && b.Kind == window && b.ResetAt > o.arrivedAt:
		return window
	case !o.hasReset(), o.Unit == output: // output is counted later, and can fall below zero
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

// firstKind is the assumption for a reported limit that has a reset.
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

// kindOfWindow looks for what a fixed window would not do.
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

// asWindow lets requests spend what remains. Then they wait for the reset, and one finds out what follows.
func (o observation) asWindow(b bucket) bucket {
	if o.hasReset() && o.resetAt() < o.arrivedAt { // the call has outlasted its window
		if b.Kind == window && (b.ResetAt > o.arrivedAt || b.resetsEachSecond()) {
			return b
		}
		b.Kind, b.Rate, b.Size = window, 0, max(b.Limit, 1)
		return b.reopened(o.arrivedAt)
	}
	isSame := b.Kind == window && b.ResetAt > o.arrivedAt && (!o.hasReset() || math.Abs(o.resetAt()-b.ResetAt) <= resetToleranceSeconds)
	if isSame && o.Reset.Form == limitheader.Instant && o.resetAt() > b.ResetAt+0.9 { // windows of a second or two
		isSame = false
	}
	left := max(o.Remaining-o.takenSince[o.Unit], 0)
	wasProbe := o.granted.TTLSeconds == 0 && o.granted.Left < o.need()
	switch {
	case !isSame:
		b.ResetAt, b.Seen, b.Left, b.TTLSeconds, b.IsClosed = o.resetAt(), o.Remaining, left, 0, false
	case o.isUncharged:
		b.Seen, b.Left = min(b.Seen, o.Remaining), min(max(b.Left-o.cost[o.Unit], 0), o.Remaining)
	case wasProbe: // the provider has counted less than the copy
		b.Seen, b.Left, b.TTLSeconds, b.IsClosed = o.Remaining, left, 0, false
	default: // requests overtake each other, so a higher remaining count means nothing
		b.Seen, b.Left = min(b.Seen, o.Remaining), min(b.Left, o.Remaining)
	}
	b.Kind, b.Rate, b.Size = window, 0, max(b.Limit, o.Remaining, 1)

	untilReset := max(b.ResetAt-o.now, 0)
	if o.Reset.Form == limitheader.Instant {
		untilReset += min(1.1, b.MaxResetSeconds/3)
	}
	// No request fails because of a reading alone: a window that outlasts MaxWait closes only after a rejection.
	isTrusted := b.IsEnforced || (b.Peak >= 1 && untilReset < o.maxWait)
	switch {
	case b.Seen >= o.need(): // if the copy is empty all the same, requests are in flight, or it is wrong
		b.TTLSeconds = max(b.TTLSeconds, min(max(1, 2*o.latency()), untilReset, o.maxWait))
	case isTrusted && untilReset > o.maxWait && o.mayRefill(b):
		b.TTLSeconds, b.IsClosed = min(2*resetToleranceSeconds, o.maxWait), false // by then, a response shows whether the reset stays
	case isTrusted:
		b.TTLSeconds, b.IsClosed = min(untilReset, o.maxWait), true
	default:
		b.TTLSeconds = 0
	}
	return b
}

// asRefilling gives the bucket the size, the rate and the level that the reported limit implies.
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
	case o.WindowSeconds == 0 && (k == movingReset || o.Reset.Seconds > maxMinuteSeconds): // such as a limit for a day
		if used > 0 && o.Reset.Seconds >= 0.001 {
			rate = used / o.Reset.Seconds
		}
	case k == refilling: // the limit may be enforced over seconds
		size = min(o.Remaining+rate*o.Reset.Seconds, size)
	}
	b.Size = max(min(b.Size, 2*b.Limit), size, 1) // both headers are rounded, so it keeps the largest
	if o.hasReset() && b.Window == 0 && b.MaxResetSeconds <= limitheader.ShortResetSeconds {
		rate = max(rate, (b.Peak-o.Remaining)/(o.Reset.Seconds+1)) // it is always full again soon
	}
	b.Kind, b.Rate, b.IsClosed = k, max(rate, 1/maxWindowSeconds), false
	b.Left, b.Seen = o.level(b), o.Remaining
	b.TTLSeconds, b.ResetAt = o.maxWait, o.resetAt()
	return b
}

// learnedWindow corrects the assumption that a limit is for a minute, if no header says anything about time.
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

// level returns what is left in a bucket now. A reported limit may show the moment of the request or that of the response, and
// the lower result holds.
func (o observation) level(b bucket) float64 {
	takenSince := o.takenSince[b.Unit]
	if o.granted.Size > 0 && o.granted.Unit == b.Unit {
		// If the provider has counted less than the copy had, the estimates are too high, as for cached prompts.
		counted, estimated := max(b.Size-o.Remaining, 0), max(b.Size-o.granted.Left, 0)
		takenSince *= min((counted+b.reserve())/(estimated+b.reserve()), 1)
	} else if !o.isRejected && o.cost[b.Unit] > b.Size {
		// Without a copy, estimates were charged in full. This one was far too high, and those beside it probably were.
		takenSince *= reserveShare * b.Size / o.cost[b.Unit]
	}
	ifOfRequest := o.Remaining + b.Rate*o.latency() - takenSince
	return max(min(ifOfRequest, o.Remaining, b.Size), 0)
}

// contradicts reports whether a bucket stays empty, although the provider keeps accepting requests.
func (o observation) contradicts(b bucket) bool {
	staysEmpty := o.granted.Size > 0 && o.granted.Seen < 1 && o.Remaining < 1
	if b.IsEnforced || o.status >= 300 || b.Unit == output || !staysEmpty {
		return false
	}
	if b.Kind == window {
		return b.Peak < 1 || o.sentAt < o.granted.ResetAt
	}
	return b.Peak < 1 || b.reserve() >= 2*o.need() // the request has waited for that much
}
