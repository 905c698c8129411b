package pace

// All rates in this file are in requests a second.
const (
	// minAcceptedRequests is how many accepted requests a round (one measurement period) needs to show the rate that
	// the API accepts. With fewer, a single request would change the measured rate by more than increaseShare.
	minAcceptedRequests = 8
	// minRoundSeconds is how long requests have to be counted to measure the rate that the API accepts. A shorter
	// measurement would mislead, because limiters allow bursts, and many of them count in whole seconds.
	minRoundSeconds = 1.0
	// evidenceTTLSeconds is how long a throttled account has to be idle, or send far less than its allowed rate, before
	// it becomes unlimited again. It exceeds MaxPause, so that an account whose requests are only backing off does not
	// count as idle.
	evidenceTTLSeconds = 15.0
	// initialRate is the first guess at the rate that an API accepts. The guess is high, because rejections quickly
	// reveal a rate that is too high, whereas a rate that is too low rises only slowly.
	initialRate = 20.0
	// minRate is the lowest rate: one request every 10 s, which is MaxPause. So a throttled account never sends less
	// than an account that pauses because of an outage.
	minRate = 0.1
	// increaseShare is the step by which the rate rises after each round (one measurement period) with few rejections:
	// by 10 % after the first such round, by 20 % after the second, and so on. So the rate stays near a limit for a few
	// rounds, and still grows tenfold within eight rounds if the limit is gone.
	increaseShare = 0.1
	// initialGoodRounds is the starting value of throttle.GoodRounds when the rate is only a guess. With 4, the first
	// increase of the rate is 50 % instead of 10 %, since a guess can be far too low.
	initialGoodRounds = 4
	// maxSporadicShare is the highest share of requests that are assumed to fail at random, whatever the rate. The rate
	// is raised to make up for such failures, so 0.8 means that at most five requests are sent for each expected
	// success.
	maxSporadicShare = 0.8
)

// throttle is the part of a Controller that sets the request rate. It counts rejections in measurement periods of about
// a second, called rounds, and adjusts the rate after each round. Its times are seconds since the account's state was
// created.
type throttle struct {
	// Rate is the allowed number of requests a second. 0 means that the account is not throttled.
	Rate float64 `json:"rate"`
	// MaxRate is a temporary cap on Rate. It is set while many requests are rejected, but too few are accepted to
	// measure what rate the API accepts. 0 means that there is no cap.
	MaxRate float64 `json:"ceiling"`
	// AcceptedRate is the number of requests a second that the API has recently accepted. It is not updated while a
	// lower rate is being tested (IsTesting).
	AcceptedRate float64 `json:"accepted"`
	// SporadicShare is the estimated share of requests that are rejected however low the rate is.
	SporadicShare float64 `json:"stray"`
	// GoodRounds counts the measurement periods with few rejections since the rate was last lowered. The higher the
	// count, the faster the rate rises, so the count starts above 0 if the rate is uncertain.
	GoodRounds float64 `json:"rises"`

	Round     round `json:"round"`
	IsTesting bool  `json:"is_testing"`

	// BusyAt is the time of the account's last request or response, or the end of its last pause.
	BusyAt float64 `json:"busy_at"`
	// BusyAfter is the sequence number of the last request that had started by the time BusyAt.
	BusyAfter  float64 `json:"busy_after"`
	RejectedAt float64 `json:"rejected_at"`
	// SlowedAt is the last time at which there were enough rejections to lower the rate.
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
		// This is the first rejection in the current measurement period (t.Round), so start measuring anew from this
		// request. APIs often accept a short burst above their limit. Counting the requests of that burst would
		// overestimate the rate that the API accepts in the long run.
		before := t.Round.upTo(request.Previous())
		t.AcceptedRate = max(t.AcceptedRate, before.accepted/max(before.seconds, minRoundSeconds))
		t.Round = roundAfter(request.Previous())
	case isEarlier:
		// The request was sent before the current measurement period (t.Round) began, but its rejection has arrived
		// during the period. Count the request as sent in this period too, to match the rejection.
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

// StartSlowly limits a new account to initialRate, for an API that has several quotas. Until a response shows which
// quota a URL path uses, no rate limit can be applied to the path's requests. Sending slowly gives those responses time
// to arrive before most requests are sent.
func (t *throttle) StartSlowly(request Request) {
	if t.Rate == 0 && request.Number <= warmUpRequests {
		t.Rate, t.GoodRounds = initialRate, initialGoodRounds
	}
}

// Advance evaluates the current round (measurement period), counting the requests up to and including last. If clearly
// few or clearly too many were rejected, Advance changes the rate and starts the next round. latest is the most recent
// request that the account has allowed to start.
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
		// For a long time, slightly too many requests were rejected, but so few that chance could explain them. Raise
		// the rate: if a limit is the cause, the next measurement shows clearly more rejections.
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

// pauseUntil records a pause that lasts until end. If several requests were rejected recently, pauseUntil also
// throttles the account, so that the requests which pile up during the pause do not all start together.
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
		// The requests counted so far were a burst of under a second, which does not show what rate the API accepts in
		// the long run. Start counting anew.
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

// tolerance returns the share of requests that may be rejected without lowering the rate. byChance is a margin for
// chance: the rate is lowered only if at least that many more requests are rejected. For example, a share of 0.2 and a
// byChance of 2.5 lower the rate if 7 of 20 requests are rejected, but not if 6 are.
func (t *throttle) tolerance() (share, byChance float64) {
	const (
		// A limit is fully used only if the rate is a little above the limit. So a throttled account tolerates the
		// rejection of a fifth of its requests.
		shareAtRate, requestsAtRate = 0.2, 2.5
		// Throttling an unlimited account by mistake does more harm than slowing an already throttled one. So an
		// unlimited account is throttled only when over half of its requests are rejected.
		shareAtFullSpeed, requestsAtFullSpeed = 0.5, 8
	)
	share = t.SporadicShare + shareAtRate*(1-t.SporadicShare/2)
	if t.Rate == 0 {
		return max(share, shareAtFullSpeed), requestsAtFullSpeed
	}
	return share, requestsAtRate
}

// speedUp ends a round (measurement period) with few rejections, and raises the rate if the account has sent at over a
// third of the rate. speedUp needs only two thirds of minRoundSeconds, whereas lowering the rate needs the whole time.
func (t *throttle) speedUp(r result, last Request) {
	if !r.isLargeEnough() || r.seconds < minRoundSeconds*2/3 {
		return
	}
	// SporadicShare, the estimated share of random failures, shrinks by 2 % each time. Otherwise it would stay high
	// after the random failures have ended, and the rejections of a real limit would be taken for such failures.
	const decayShare = 0.02
	t.SporadicShare *= 1 - decayShare
	t.AcceptedRate = max(r.rateOf(r.accepted), t.AcceptedRate/2)
	t.Round = roundAfter(last)
	switch isUsed := t.Rate > 0 && r.sent/r.seconds > t.Rate/3; {
	case isUsed:
		t.GoodRounds++
		// The new rate is at least the rate that the API has just accepted. That can exceed the old rate, because
		// package accounts lets a request start early when another request has just succeeded.
		t.Rate = max(t.Rate*min(1+t.GoodRounds*increaseShare, 2), r.rateOf(r.accepted))
	case last.At > t.SlowedAt+evidenceTTLSeconds:
		t.Rate = 0
	}
}

// slowDown handles a round (measurement period) with too many rejections. Once the round shows what rate the API
// accepts, slowDown tests a slightly lower rate. The test shows whether a limit or random failures cause the
// rejections.
func (t *throttle) slowDown(r result, latest Request) {
	// uncertainRequests is subtracted from the accepted requests, so that the rate to be tested is safely below the
	// limit. A few requests may have passed only because they were small, or their rejections may still be on the way.
	const uncertainRequests = 1.5
	switch {
	case r.seconds < minRoundSeconds:
	case r.accepted < minAcceptedRequests:
		// Too few requests were accepted to measure a rate, so only set a generous cap. For example, with 1 success
		// in 4 s:
		//
		//  1. Add one success, because so small a count is imprecise: 2 successes in 4 s are 0.5 a second.
		//  2. Assume the worst case, in which 80 % of requests fail at random (maxSporadicShare). Only one in five then
		//     succeeds, so 0.5 successes a second need 2.5 requests a second (atWorst).
		//  3. Raise that rate in the same way for the measured share of random failures. If that is 0, it stays 2.5.
		//  4. Double it as a margin. The cap is 5 requests a second.
		atWorst := rateToSend((r.accepted+1)/r.seconds, maxSporadicShare)
		t.MaxRate = max(2*rateToSend(atWorst, t.SporadicShare), minRate)
	case t.Round.IdlePeriod.MaxSeconds > max(r.seconds, 3*minRoundSeconds)/2:
		// Nothing was accepted for much of the measured time, as in an outage or a used-up window. The counts do not
		// show what rate the API accepts, so start counting anew.
		t.Round = roundAfter(latest)
	default:
		t.AcceptedRate = r.rateOf(r.accepted)
		// Test a rate just below the accepted rate, raised for only a part of the expected random failures: 25 % if the
		// estimate is 50 %. With the full estimate, a value that is too high would push the test over the limit, and
		// the resulting rejections would seem to confirm the estimate.
		t.Rate = max(rateToSend(r.rateOf(r.accepted-uncertainRequests), t.SporadicShare*t.SporadicShare), minRate)
		t.IsTesting, t.Round = true, roundAfter(latest)
		// Do not count the next request in the test. Its start time was set by the old rate, so it says nothing about
		// the new rate.
		t.Round.After++
	}
}

// endTest ends the test of a lowered rate that slowDown has started, and sets the new rate. The tested rate was below
// the API's limit, so the rejections during the test count as random failures (SporadicShare). The more such failures
// there are, the less certain the new rate is, and the faster it rises afterwards.
func (t *throttle) endTest(r result, last Request) {
	if !r.isLargeEnough() || r.seconds < minRoundSeconds {
		return
	}
	// weight is how much this test's result counts in the moving average SporadicShare. It is high, because a
	// provider's incidents start and end abruptly.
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

// rateToSend returns how many requests a second have to be sent for accepted of them to succeed, if the given share
// fails at random. For example, 16 successes with a share of 0.6 need 40 requests.
func rateToSend(accepted, share float64) float64 { return accepted / (1 - share) }
