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
	// maxWindowSeconds is the longest time until a reset. Headers that report a longer time are capped at this value.
	// It also bounds the TTL of an account in Redis, because an account is kept until its windows reset.
	maxWindowSeconds = 32 * day
	// resetToleranceSeconds is how far two responses may disagree about the time of the same reset. Resets are rounded,
	// and clocks differ.
	resetToleranceSeconds = 2.5
)

// observation is the input for updating one bucket: the limit that a response has reported, and facts about the
// request, such as its cost and when it was sent. Points in time are values of state.Clock, and durations are seconds.
type observation struct {
	limitheader.ReportedLimit
	status     int
	isRejected bool
	isRetry    bool // The request was rejected before.
	retryAfter float64
	maxWait    float64
	pause      float64 // pause is the rest of the account's pause, before this response.

	isUncharged bool   // The request was charged to another account, so this bucket has not counted it.
	cost        cost   // cost is the estimated cost of the request.
	granted     bucket // granted is the bucket just after the request was charged, or zero if it did not exist.
	takenSince  cost   // takenSince is the total cost of the requests that the account has sent after this one.
	sentAt      float64
	arrivedAt   float64
	now         float64 // now is later than arrivedAt if the write to Redis was delayed.
}

func (o observation) latency() float64 { return max(o.arrivedAt-o.sentAt, 0) }
func (o observation) hasReset() bool   { return o.Reset.Form != limitheader.NoTime }
func (o observation) need() float64    { return max(o.cost[o.Unit], 1) }

// resetAt returns the time of the reported reset, as a value of state.Clock. Most APIs write their headers before they
// process a request, so "resets in 30 s" counts from about when the request was sent. For model providers, rejections
// and resets that are dates, the time counts from the arrival of the response.
func (o observation) resetAt() float64 {
	// inTransit estimates the seconds that a request needs to reach the API. It is at most a twentieth of the time
	// until the reset, so that little of a short window is lost to waiting.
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

// mayRefill reports whether a limit that is treated as a fixed window may in fact refill steadily. Such APIs report the
// same whole number of minutes in every response, such as "resets in 60 minutes", whereas the reset of a fixed window
// comes closer. The header was written at some moment during the call, so both comparisons allow for the call's
// latency.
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

// wasProbe reports whether the request was sent although the bucket was empty, because the bucket had expired.
func (o observation) wasProbe() bool {
	return o.granted.TTLSeconds == 0 && o.granted.Left < o.need()
}

// isTooLarge reports whether the request was rejected because it costs more than the whole limit. The cost is only an
// estimate, so isTooLarge also requires that at least 80 % of the limit remained.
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
	before := b
	kind := o.kindOf(b, isNew)
	if kind == window {
		b = o.asWindow(b)
	} else {
		b = o.asRefilling(b, kind)
	}
	b = o.withRetryAfter(b, before)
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

// withResetUnit learns whether a fixed window's reset header without a unit, such as "500", is in seconds or
// milliseconds. Seconds are assumed at first. If the number falls much faster than seconds pass, the unit changes to
// milliseconds. If the limit then still rejects a request well after the computed reset, the unit changes back to
// seconds permanently.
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

// isOfEarlierWindow reports whether the response reports a fixed window that has ended, while the bucket b already
// tracks the next window. That happens when the response to a slow call arrives after the responses to newer calls.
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

// fellTooLittle reports whether the remaining count is so high that the provider cannot have counted the request's
// max_tokens. An example is 9,900 of 10,000 tokens remaining after a request with max_tokens 4,000. A low count would
// not prove the opposite, because other programs may use the same key.
func (o observation) fellTooLittle(b bucket) bool {
	const (
		least = 50    // A difference of fewer tokens is lost in the rounding of the headers.
		most  = 16384 // Cerebras counts no more than this many of a request's max_tokens.
	)
	mayHaveBeenReset := b.Kind == window && o.granted.ResetAt <= o.arrivedAt+resetToleranceSeconds
	if o.status >= 300 || o.Limit == 0 || mayHaveBeenReset {
		return false
	}
	// leastFall is the least by which the remaining count must be below the limit if max_tokens counts. If the headers
	// were written at the start of the call, that is this request's max_tokens. If they were written at its end, add
	// the max_tokens of the requests sent since, and subtract what has refilled during the call.
	own := min(o.cost[inputAndOutput]-o.cost[input], most)
	later := o.takenSince[inputAndOutput] - o.takenSince[input]
	refilled := o.latency() * max(b.Rate, o.Limit/cmp.Or(o.WindowSeconds, minute))
	leastFall := min(own, own+later-refilled)
	return leastFall >= least && o.Limit-o.Remaining < leastFall/2
}

// kindOf decides how a bucket refills, from its previous kind and from the limit that this response reports.
func (o observation) kindOf(b bucket, isNew bool) kind {
	namesTimes := o.explainsRejection() && o.retryAfter > 0 && o.Reset.Seconds > resetToleranceSeconds
	needsWholeReset := namesTimes && o.retryAfter >= o.Reset.Seconds-resetToleranceSeconds && o.need() < b.Limit/2
	hasStayed := math.Abs(o.resetAt()-o.granted.ResetAt) <= resetToleranceSeconds
	hasStoppedMoving := b.Kind == movingReset && o.granted.Kind == movingReset && hasStayed
	switch {
	case !o.hasReset() && b.Kind == window && b.ResetAt > o.arrivedAt:
		return window
	case !o.hasReset(), o.Unit == output:
		// A limit on output tokens is always treated as refilling steadily. A distant reset normally suggests a fixed
		// window. But output is charged after the call, so the bucket can fall below zero, and take long to refill.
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

// firstKind guesses how a limit refills, from the first response that reports its reset. If the headers name no unit,
// the limit is a fixed window. If they name one, as model providers do, the limit refills steadily, unless its reset is
// later than a steady refill would need.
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

// kindOfWindow checks whether a bucket that is treated as a fixed window still behaves like one. It returns movingReset
// if the reset was postponed before it was due, sliding if the limit was far from full after its reset, and otherwise
// window.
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

// asWindow updates the bucket b with the reported limit, treating the limit as a fixed window. Requests may use all
// that remains, and then wait for the reset. After the reset, they start 0.2 s apart until a response reports the next
// window.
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
		// A reset date that is about a second after the stored one belongs to the next window. With
		// resetToleranceSeconds alone, two consecutive windows of a second or two would be taken for the same window.
		isSame = false
	}
	left := max(o.Remaining-o.takenSince[o.Unit], 0)
	switch {
	case !isSame:
		b.ResetAt, b.Seen, b.Left, b.TTLSeconds, b.IsClosed = o.resetAt(), o.Remaining, left, 0, false
	case o.isUncharged:
		b.Seen, b.Left = min(b.Seen, o.Remaining), min(max(b.Left-o.cost[o.Unit], 0), o.Remaining)
	case o.wasProbe():
		// The request was sent although the bucket was empty, to find out what remains. The bucket may have subtracted
		// more than the provider did, so accept the provider's remaining count even if it is higher.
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
	// A wait for a reset beyond MaxWait makes requests fail, and a header may be wrong. So requests are held for such a
	// reset only after a rejection has shown that the provider enforces the limit.
	isTrusted := b.IsEnforced || (b.Peak >= 1 && untilReset < o.maxWait)
	switch {
	case b.Seen >= o.need():
		// The provider reports enough room for a request. If b.Left is 0 anyway, requests in flight have used the room,
		// or b.Left is wrong. So the bucket may delay requests only briefly, until further responses have arrived.
		b.TTLSeconds = max(b.TTLSeconds, min(max(1, 2*o.latency()), untilReset, o.maxWait))
	case isTrusted && untilReset > o.maxWait && o.mayRefill(b):
		// The reset is far away, but the limit may in fact refill steadily. So hold requests for only a few seconds.
		// The next response then shows whether the reset comes closer, as the reset of a fixed window does.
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
		// The limit applies to an unknown period, such as a day, so derive the refill rate from the reset. For example,
		// 100 used and a reset in 200 s give 0.5 a second.
		if used > 0 && o.Reset.Seconds >= 0.001 {
			rate = used / o.Reset.Seconds
		}
	case k == refilling:
		// The bucket can be smaller than the reported limit, because some providers allow only short bursts. The bucket
		// is full at the reset, so its size is what remains plus what refills until then. For example, with 600 a
		// minute, 5 remaining and a reset in 0.5 s, the size is 5 + 10 * 0.5 = 10.
		size = min(o.Remaining+rate*o.Reset.Seconds, size)
	}
	// The size is computed from rounded headers, and can come out too small. So keep the largest size that any response
	// has given, up to twice the limit.
	b.Size = max(min(b.Size, 2*b.Limit), size, 1)
	if o.hasReset() && b.Window == 0 && b.MaxResetSeconds <= limitheader.ShortResetSeconds {
		// Every reported reset was at most 2 s away, so the limit may refill much faster than in a minute. Raise the
		// rate so that the bucket regains its highest reported count (b.Peak) within a second after the reset.
		rate = max(rate, (b.Peak-o.Remaining)/(o.Reset.Seconds+1))
	}
	b.Kind, b.Rate, b.IsClosed = k, max(rate, 1/maxWindowSeconds), false
	b.Left, b.Seen = o.level(b), o.Remaining
	b.TTLSeconds, b.ResetAt = o.maxWait, o.resetAt()
	return b
}

// withRetryAfter makes the bucket expire at a rejection's Retry-After, if the reset would hold the request for longer. For
// example, a sliding limit has room for one request in 2 s, and is completely free in an hour.
//
// Retry-After gets one try. The reset decides again if a retry is then rejected, or if another response has renewed the
// expired bucket in the meantime. before is the bucket without this response.
func (o observation) withRetryAfter(b, before bucket) bucket {
	hasHadItsTry := o.granted.Size > 0 && o.wasProbe() && (o.isRetry || before.TTLSeconds > 0)
	tolerance := resetToleranceSeconds
	if o.NamesUnit {
		// The cost of a model call is an estimate, so it still waits for the reserve, which refills in up to 6 s. Without
		// that, 22 % of calls that take a third of the bucket are rejected.
		tolerance += reserveShare * minute
	}
	isHeldLonger := b.delay(maxUrgentPriority+1, o.cost, cost{}) > o.retryAfter+tolerance
	// The account's pause lasts for Retry-After too. So a bucket that expires within the pause is waiting for that try,
	// and the responses to other requests that were in flight must not renew it.
	awaitsTry := before.Kind != window && before.TTLSeconds > 0 && before.TTLSeconds <= o.pause+timerSlackSeconds
	switch {
	case o.explainsRejection() && o.retryAfter > 0 && isHeldLonger && !hasHadItsTry:
		b.TTLSeconds, b.IsClosed = max(o.arrivedAt+o.retryAfter-o.now, 0), false
	case awaitsTry:
		b.TTLSeconds, b.IsClosed = min(b.TTLSeconds, o.pause), false
	}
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

// level estimates how many requests or tokens are left in the bucket now. The provider may have written the remaining
// count at the start of the call or at its end, so level computes both cases, and returns the lower result.
func (o observation) level(b bucket) float64 {
	takenSince := o.takenSince[b.Unit]
	if o.granted.Size > 0 && o.granted.Unit == b.Unit {
		// takenSince is a sum of estimates, which can be too high, as for cached prompts. So scale it by how much the
		// provider has really counted. For example, if the provider reports 500 tokens used where the bucket estimated
		// 1,000, takenSince is about halved.
		counted, estimated := max(b.Size-o.Remaining, 0), max(b.Size-o.granted.Left, 0)
		takenSince *= min((counted+b.reserve())/(estimated+b.reserve()), 1)
	} else if !o.isRejected && o.cost[b.Unit] > b.Size {
		// This request succeeded although its estimated cost exceeds the whole bucket, so the estimates are far too
		// high. takenSince sums such estimates, uncapped because the bucket's size was unknown when the requests were
		// sent. Scale takenSince down so that a request like this one costs a tenth of the bucket, as in
		// state.chargeFor.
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
	// A request is sent only when the bucket holds its cost plus a spare amount, b.reserve(). If the spare amount is
	// enough for two requests, a limit that really works would have reported a remaining count above 0.
	return b.Peak < 1 || b.reserve() >= 2*o.need()
}
