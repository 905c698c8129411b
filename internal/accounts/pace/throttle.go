package pace

// All rates in this file are in requests a second.
const (
	// minAcceptedRequests is how many accepted requests a round needs to measure the rate that the API accepts. With
	// fewer, a single request would change the measured rate by more than increaseShare.
	minAcceptedRequests = 8
	// minRoundSeconds is how long a round has to last to measure the rate that the API accepts. A shorter round would
	// mislead, because limiters allow bursts, and many of them count in whole seconds.
	minRoundSeconds = 1.0
	// evidenceTTLSeconds is the time after which a throttled account becomes unlimited again, if its requests have
	// stopped or have stayed far below the rate. It exceeds MaxPause, so that requests which are only backing off do
	// not count as stopped.
	evidenceTTLSeconds = 15.0
	// initialRate is the first guess at the rate that an API accepts. The guess is high, because rejections quickly
	// reveal a rate that is too high, whereas a rate that is too low takes many rounds to rise.
	initialRate = 20.0
	// minRate is the lowest rate: one request in each MaxPause. So a throttled account never sends less than an account
	// that pauses because of an outage.
	minRate = 0.1
	// increaseShare is the share by which the rate rises after the first good round, which is a round with few
	// rejections. The second good round adds twice that share, and so on. So the rate stays near a limit for a few
	// rounds, and still grows tenfold within eight rounds if the limit is gone.
	increaseShare = 0.1
	// initialGoodRounds is the number of good rounds that a guessed rate is credited with. The rate then rises by half
	// after its first real good round, since a guess can be far too low.
	initialGoodRounds = 4
	// maxSporadicShare is the highest share of requests whose rejections can be blamed on sporadic errors. So the rate
	// allows at most five requests for each expected success.
	maxSporadicShare = 0.8
)

// throttle is the part of a Controller that sets the request rate. Its times are seconds on the account's clock.
type throttle struct {
	// Rate is the allowed number of requests a second. 0 means that the account is not throttled.
	Rate float64 `json:"rate"`
	// MaxRate caps Rate after a rejection, while the current round has too few accepted requests to measure a new rate.
	// 0 means that there is no cap.
	MaxRate float64 `json:"ceiling"`
	// AcceptedRate is the rate at which the API has accepted requests in the recent rounds. During a test round, it
	// keeps the value of the round before the test.
	AcceptedRate float64 `json:"accepted"`
	// SporadicShare is the estimated share of requests that are rejected however low the rate is.
	SporadicShare float64 `json:"stray"`
	// GoodRounds counts the rounds with few rejections since the last test round. The higher the count, the faster the
	// rate rises, so the count starts above 0 if the rate is uncertain.
	GoodRounds float64 `json:"rises"`

	Round     round `json:"round"`
	IsTesting bool  `json:"is_testing"`

	// BusyAt is the time of the account's last request or response, or the end of its last pause.
	BusyAt float64 `json:"busy_at"`
	// BusyAfter is the number of the last request that was granted by BusyAt.
	BusyAfter  float64 `json:"busy_after"`
	RejectedAt float64 `json:"rejected_at"`
	// SlowedAt is the last time at which a round had too many rejections.
	SlowedAt float64 `json:"slowed_at"`
}

// CountRejection records a rejection that a rate limit may have caused.
func (t *throttle) CountRejection(request Request) {
	t.RejectedAt = max(t.RejectedAt, request.At)
	isEarlier := request.Number <= t.Round.After
	switch {
	case t.IsTesting && isEarlier:
		return
	case !t.IsTesting && t.Round.Rejected == 0:
		// Restart the round at its first rejection. The requests before that rejection may have used a burst allowance,
		// and would make the accepted rate seem too high.
		before := t.Round.upTo(request.Previous())
		t.AcceptedRate = max(t.AcceptedRate, before.accepted/max(before.seconds, minRoundSeconds))
		t.Round = roundAfter(request.Previous())
	case isEarlier:
		// The request was granted before the round began, but its rejection has arrived later. Extend the round by one
		// request to include it.
		t.Round.After--
	}
	t.Round.Rejected++
}

// CountFailure records a request that was neither accepted nor rejected, as after a network error.
func (t *throttle) CountFailure(request Request) {
	if request.Number > t.Round.After {
		t.Round.Failed++
	}
}

// StartSlowly throttles the first requests of a credential that has several quotas. No bucket limits a request whose
// quota is not known yet. The throttle gives the first responses time to show which quotas the remaining requests use.
func (t *throttle) StartSlowly(request Request) {
	if t.Rate == 0 && request.Number <= warmUpRequests {
		t.Rate, t.GoodRounds = initialRate, initialGoodRounds
	}
}

// Advance evaluates the current round up to the request last. If the round has a clear result, Advance changes the rate
// and starts the next round. latest is the most recent request that the account has granted.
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
	case r.isOverdue():
		// The share of rejections has stayed slightly above the tolerance for a long time. Raise the rate, so that the
		// next round has a clear result.
		t.speedUp(r, last)
	}
}

// allowedRate returns the number of requests that may start each second, or 0 if the account is not throttled.
func (t *throttle) allowedRate() float64 {
	if wasLastRejected := t.RejectedAt-t.Round.Began >= t.Round.IdlePeriod.Since; t.MaxRate > 0 && wasLastRejected {
		return min(t.Rate, t.MaxRate)
	}
	return t.Rate
}

// pauseUntil records a pause that lasts until end. If the round has several rejections, pauseUntil also sets a rate, so
// that the requests which pile up during the pause do not all start together.
func (t *throttle) pauseUntil(latest Request, end float64) {
	t.BusyAt = max(t.BusyAt, end)
	if t.Round.Rejected >= longWaitsToPause {
		t.guessRate(latest, end)
	}
}

// guessRate starts to throttle an account with a guessed rate. An account that already has a rate keeps it.
func (t *throttle) guessRate(latest Request, now float64) {
	t.SlowedAt = max(t.SlowedAt, now)
	if t.Rate > 0 {
		return
	}
	t.Rate, t.GoodRounds = max(t.AcceptedRate, initialRate), initialGoodRounds
	if latest.At-t.Round.Began < minRoundSeconds {
		// The round was only a short burst, whose accepted requests say nothing about a lasting rate. Start a new
		// round.
		t.Round = roundAfter(latest)
	}
}

// quietTime returns for how many seconds the account was idle before the request last. The time that requests had to
// wait because of the rate does not count as idle.
func (t *throttle) quietTime(last Request) float64 {
	if t.Rate == 0 {
		return last.At - t.BusyAt
	}
	return last.At - t.BusyAt - (max(last.Number-t.BusyAfter, 0)+MaxIntervalsAhead)/t.allowedRate()
}

// tolerance returns the share of a round's requests that may be rejected without lowering the rate. byChance is the
// number of rejections beyond that share from which chance no longer explains them.
func (t *throttle) tolerance() (share, byChance float64) {
	const (
		// A limit is fully used only if the rate is a little above the limit. So a throttled account tolerates the
		// rejection of a fifth of its requests.
		shareAtRate, requestsAtRate = 0.2, 2.5
		// Throttling an account that runs at full speed does more harm if it is a mistake. So over half of the requests
		// have to be rejected first.
		shareAtFullSpeed, requestsAtFullSpeed = 0.5, 8
	)
	share = t.SporadicShare + shareAtRate*(1-t.SporadicShare/2)
	if t.Rate == 0 {
		return max(share, shareAtFullSpeed), requestsAtFullSpeed
	}
	return share, requestsAtRate
}

// speedUp ends a round with few rejections, and raises the rate if the requests have used it. A shorter round is enough
// for that than for lowering the rate.
func (t *throttle) speedUp(r result, last Request) {
	if !r.isLargeEnough() || r.seconds < minRoundSeconds*2/3 {
		return
	}
	// The estimate of sporadic errors shrinks by this share in each round. Otherwise, after those errors have ended,
	// the rejections of a real limit could be mistaken for them.
	const decayShare = 0.02
	t.SporadicShare *= 1 - decayShare
	t.AcceptedRate = max(r.rateOf(r.accepted), t.AcceptedRate/2)
	t.Round = roundAfter(last)
	switch isUsed := t.Rate > 0 && r.sent/r.seconds > t.Rate/3; {
	case isUsed:
		t.GoodRounds++
		// The new rate is at least the accepted rate, which can be above the old rate because some requests skip the
		// interval.
		t.Rate = max(t.Rate*min(1+t.GoodRounds*increaseShare, 2), r.rateOf(r.accepted))
	case last.At > t.SlowedAt+evidenceTTLSeconds:
		t.Rate = 0
	}
}

// slowDown handles a round with too many rejections. As soon as the round shows what rate the API accepts, slowDown
// starts a test round at a slightly lower rate.
func (t *throttle) slowDown(r result, latest Request) {
	// The test rate leaves out this many of the accepted requests. They may have been unusually small, or their
	// rejections may not have arrived yet.
	const uncertainRequests = 1.5
	switch {
	case r.seconds < minRoundSeconds:
	case r.accepted < minAcceptedRequests:
		// Too few requests were accepted to measure a rate, so only cap the rate for now. The cap is twice the rate
		// that these successes would need with the highest share of sporadic errors, and more if such errors are known.
		atWorst := rateToSend((r.accepted+1)/r.seconds, maxSporadicShare)
		t.MaxRate = max(2*rateToSend(atWorst, t.SporadicShare), minRate)
	case t.Round.IdlePeriod.MaxSeconds > max(r.seconds, 3*minRoundSeconds)/2:
		// Nothing was accepted for much of the round, as in an outage or a used-up window. Such a round shows no rate,
		// so start a new one.
		t.Round = roundAfter(latest)
	default:
		t.AcceptedRate = r.rateOf(r.accepted)
		// The test rate compensates for only a part of the estimated sporadic errors. If it compensated for all of
		// them, an estimate that is too high would cause rejections that confirm it.
		t.Rate = max(rateToSend(r.rateOf(r.accepted-uncertainRequests), t.SporadicShare*t.SporadicShare), minRate)
		t.IsTesting, t.Round = true, roundAfter(latest)
		// Leave the next request out of this round. It was spaced by the old rate, and says nothing about the new one.
		t.Round.After++
	}
}

// endTest ends a test round, and sets the new rate. The test's rate was below the limit, so its rejections count as
// sporadic errors. The more such errors there are, the less certain the new rate is, and the faster it rises.
func (t *throttle) endTest(r result, last Request) {
	if !r.isLargeEnough() || r.seconds < minRoundSeconds {
		return
	}
	// weight is the share of this test in the estimate of sporadic errors. It is high, because incidents start and end
	// abruptly.
	const weight = 0.75
	share := r.rejected / r.counted()
	t.SporadicShare = min(t.SporadicShare+weight*(share-t.SporadicShare), maxSporadicShare)
	limit := max(rateToSend(t.AcceptedRate, min(max(t.SporadicShare, share), maxSporadicShare)), t.Rate)
	// Without sporadic errors, the new rate is 20 % above the estimated limit. If half of the requests fail at random,
	// the new rate is 70 % above the limit.
	t.Rate = limit * (1 + 2*(increaseShare+t.SporadicShare*t.SporadicShare))
	t.GoodRounds = 2 * initialGoodRounds * t.SporadicShare
	t.IsTesting, t.Round = false, roundAfter(last)
}

// rateToSend returns the rate at which requests have to be sent to achieve the accepted rate, if the given share of
// requests fails at random.
func rateToSend(accepted, share float64) float64 { return accepted / (1 - share) }
