package pace

// All rates are in requests a second.
const (
	// minAcceptedRequests is what a round needs to show the accepted rate. With fewer, one request more or less would
	// change the result by more than a good round adds.
	minAcceptedRequests = 8
	// minRoundSeconds is the time that a round needs for the same. Limiters allow bursts, and many count in seconds.
	minRoundSeconds = 1.0
	// evidenceTTLSeconds is the time after which a rate expires, if requests have stopped or have not needed it.
	// It exceeds MaxPause, so that requests which only back off do not count as stopped.
	evidenceTTLSeconds = 15.0
	// initialRate is the first guess. It is high, because too high a rate shows much sooner than too low a rate.
	initialRate = 20.0
	// minRate is one request in each MaxPause, so that a rate is never slower than an outage.
	minRate = 0.1
	// increaseShare is what the first good round adds to the rate. The second adds twice as much, and so on. So the
	// rate stays near a limit for a few rounds, and still grows tenfold within eight rounds if the limit is gone.
	increaseShare = 0.1
	// initialGoodRounds lets a guessed rate rise by half after its first good round, since a guess can be far too low.
	initialGoodRounds = 4
	// maxSporadicShare is the highest share of rejections that can count as sporadic errors. It bounds the allowance
	// for them to five requests for each success.
	maxSporadicShare = 0.8
)

// throttle is the part of a Controller that sets the rate. Its times are seconds on the account's clock.
type throttle struct {
	Rate          float64 `json:"rate"`     // 0: unlimited
	MaxRate       float64 `json:"ceiling"`  // applies after a rejection, while a round has accepted almost nothing; 0: none
	AcceptedRate  float64 `json:"accepted"` // of the recent rounds; during a test, of the round before the test
	SporadicShare float64 `json:"stray"`    // the share of requests that are rejected at any rate
	GoodRounds    float64 `json:"rises"`    // since the last test; higher if the rate is uncertain

	Round     round `json:"round"`
	IsTesting bool  `json:"is_testing"`

	BusyAt     float64 `json:"busy_at"`    // the last request or response, or the end of a pause
	BusyAfter  float64 `json:"busy_after"` // the number of the last request by then
	RejectedAt float64 `json:"rejected_at"`
	SlowedAt   float64 `json:"slowed_at"` // when there last were too many rejections
}

// CountRejection notes a rejection that a limit may have caused.
func (t *throttle) CountRejection(request Request) {
	t.RejectedAt = max(t.RejectedAt, request.At)
	isEarlier := request.Number <= t.Round.After
	switch {
	case t.IsTesting && isEarlier:
		return
	case !t.IsTesting && t.Round.Rejected == 0: // the requests before it may have used a burst allowance
		before := t.Round.upTo(request.Previous())
		t.AcceptedRate = max(t.AcceptedRate, before.accepted/max(before.seconds, minRoundSeconds))
		t.Round = roundAfter(request.Previous())
	case isEarlier: // it was overtaken by the one with which the round began
		t.Round.After--
	}
	t.Round.Rejected++
}

// CountFailure notes a request that was neither accepted nor rejected.
func (t *throttle) CountFailure(request Request) {
	if request.Number > t.Round.After {
		t.Round.Failed++
	}
}

// StartSlowly sets a rate for the first requests of a credential that has several quotas. No bucket counts a request
// whose quota is unknown, so the first responses need time to show the quota of the remaining requests.
func (t *throttle) StartSlowly(request Request) {
	if t.Rate == 0 && request.Number <= warmUpRequests {
		t.Rate, t.GoodRounds = initialRate, initialGoodRounds
	}
}

// Advance ends the round if it is complete with the request last, or has expired. latest is the account's last request.
func (t *throttle) Advance(last, latest Request) {
	t.Round.reconcile(latest)
	r := t.Round.upTo(last)
	if r.sent < 0 || r.seconds < 0 {
		return
	}
	wasQuiet := t.quietTime(last) > evidenceTTLSeconds
	t.BusyAt = max(t.BusyAt, last.At)
	t.BusyAfter = max(t.BusyAfter, last.Number)
	t.MaxRate = 0
	t.Round.IdlePeriod.note(r)
	tolerated, byChance := t.tolerance()
	excess := r.rejected - tolerated*r.counted()

	switch {
	case wasQuiet:
		t.Rate, t.IsTesting = 0, false
		t.Round = roundAfter(last)
	case t.IsTesting:
		t.endTest(r, last)
	case excess <= 0:
		t.speedUp(r, last)
	case excess >= byChance:
		t.guessRate(latest, last.At)
		t.slowDown(r, latest)
	case r.isOverdue(): // its rejections stay close to the tolerance, so let a higher rate decide
		t.speedUp(r, last)
	}
}

// allowedRate returns the current rate, or 0 if it is unlimited.
func (t *throttle) allowedRate() float64 {
	if wasLastRejected := t.RejectedAt-t.Round.Began >= t.Round.IdlePeriod.Since; t.MaxRate > 0 && wasLastRejected {
		return min(t.Rate, t.MaxRate)
	}
	return t.Rate
}

// pauseUntil keeps the requests that pile up in a pause from starting all at once.
func (t *throttle) pauseUntil(latest Request, end float64) {
	t.BusyAt = max(t.BusyAt, end)
	if t.Round.Rejected >= longWaitsToPause {
		t.guessRate(latest, end)
	}
}

// guessRate guesses a rate if there is none.
func (t *throttle) guessRate(latest Request, now float64) {
	t.SlowedAt = max(t.SlowedAt, now)
	if t.Rate > 0 {
		return
	}
	t.Rate, t.GoodRounds = max(t.AcceptedRate, initialRate), initialGoodRounds
	if latest.At-t.Round.Began < minRoundSeconds { // what was accepted of a burst shows no rate
		t.Round = roundAfter(latest)
	}
}

// quietTime returns the seconds since BusyAt that the intervals between requests do not explain.
func (t *throttle) quietTime(last Request) float64 {
	if t.Rate == 0 {
		return last.At - t.BusyAt
	}
	return last.At - t.BusyAt - (max(last.Number-t.BusyAfter, 0)+MaxIntervalsAhead)/t.allowedRate()
}

// tolerance returns the share of rejections that a good round may have, and how many more rejections may be chance.
func (t *throttle) tolerance() (share, byChance float64) {
	const (
		// A limit is fully used only if the rate is a little above it, so a fifth of the requests may be rejected.
		shareAtRate, requestsAtRate = 0.2, 2.5
		// To slow down an account without a rate does more harm, so most of its requests have to be rejected.
		shareAtFullSpeed, requestsAtFullSpeed = 0.5, 8
	)
	share = t.SporadicShare + shareAtRate*(1-t.SporadicShare/2)
	if t.Rate == 0 {
		return max(share, shareAtFullSpeed), requestsAtFullSpeed
	}
	return share, requestsAtRate
}

// speedUp ends a round with few rejections. That takes less evidence than to slow down.
func (t *throttle) speedUp(r result, last Request) {
	if !r.isLargeEnough() || r.seconds < minRoundSeconds*2/3 {
		return
	}
	const decayShare = 0.02 // for each round; otherwise a limit could be taken for sporadic errors that have ended
	t.SporadicShare *= 1 - decayShare
	t.AcceptedRate = max(r.rateOf(r.accepted), t.AcceptedRate/2)
	t.Round = roundAfter(last)
	switch isUsed := t.Rate > 0 && r.sent/r.seconds > t.Rate/3; {
	case isUsed:
		t.GoodRounds++
		t.Rate = max(t.Rate*min(1+t.GoodRounds*increaseShare, 2), r.rateOf(r.accepted)) // requests that skip the interval can exceed the rate
	case last.At > t.SlowedAt+evidenceTTLSeconds:
		t.Rate = 0
	}
}

// slowDown begins a test, as soon as a round with too many rejections shows what rate is accepted.
func (t *throttle) slowDown(r result, latest Request) {
	const uncertainRequests = 1.5 // so many of the accepted requests may have been small, or not yet rejected
	switch {
	case r.seconds < minRoundSeconds:
	case r.accepted < minAcceptedRequests: // twice the rate that the most sporadic errors would need, and more if some are known
		atWorst := rateToSend((r.accepted+1)/r.seconds, maxSporadicShare)
		t.MaxRate = max(2*rateToSend(atWorst, t.SporadicShare), minRate)
	case t.Round.IdlePeriod.MaxSeconds > max(r.seconds, 3*minRoundSeconds)/2: // an outage, or a window that was used up
		t.Round = roundAfter(latest)
	default:
		t.AcceptedRate = r.rateOf(r.accepted)
		// The test allows for only some of the sporadic errors, so that too high an estimate of them shrinks.
		t.Rate = max(rateToSend(r.rateOf(r.accepted-uncertainRequests), t.SporadicShare*t.SporadicShare), minRate)
		t.IsTesting, t.Round = true, roundAfter(latest)
		t.Round.After++ // the next request has waited for the earlier interval only
	}
}

// endTest learns the share of sporadic errors. The more there are, the less certain the rate is, and the faster it rises.
func (t *throttle) endTest(r result, last Request) {
	if !r.isLargeEnough() || r.seconds < minRoundSeconds {
		return
	}
	const weight = 0.75 // the share of this test in the estimate; it is high, because incidents start and end abruptly
	share := r.rejected / r.counted()
	t.SporadicShare = min(t.SporadicShare+weight*(share-t.SporadicShare), maxSporadicShare)
	limit := max(rateToSend(t.AcceptedRate, min(max(t.SporadicShare, share), maxSporadicShare)), t.Rate)
	// The new rate is 20 % above that limit without sporadic errors, and 70 % above it if half of the requests fail.
	t.Rate = limit * (1 + 2*(increaseShare+t.SporadicShare*t.SporadicShare))
	t.GoodRounds = 2 * initialGoodRounds * t.SporadicShare
	t.IsTesting, t.Round = false, roundAfter(last)
}

// rateToSend returns the rate to send so that a given rate is accepted, if this share of the requests fails at random.
func rateToSend(accepted, share float64) float64 { return accepted / (1 - share) }
