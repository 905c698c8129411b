package accounts

// A throttle looks for the rate of a limit that no header reports. It counts requests in rounds:
//
//	few rejections    the rate rises, by more with each such round
//	too many          the next round is a test: it sends a little less than was accepted
//	after a test      no limit would have rejected any of it, so its rejections are stray errors. The rate becomes the
//	                  accepted one plus those, and later rounds may have as many.
//
// So a slowdown that does not help lasts for one round. A rate also expires if it is not used, and a success lets the
// next request skip the gap (relay.go).

const (
	// To show a rate, a round needs rateSample accepted requests, and shortestRound seconds.
	rateSample, shortestRound = 8, 1.0
	// evidenceTTL is the seconds after which a rate expires, if requests have stopped or have not needed it.
	evidenceTTL = 15.0
	// A search starts at searchRate requests a second, since too high a rate shows much sooner than too low a rate.
	searchRate, slowestRate = 20.0, 0.1
	// rise is the share that the first good round adds to the rate. The second adds twice that, and so on.
	rise = 0.1
	// A rate that is a guess rises as if it had had headStart good rounds.
	headStart = 4
	// mostStray is the highest share of rejections that can count as stray errors.
	mostStray = 0.8
)

// throttle is the part of a pace that sets its rate. Rates are requests a second, and times are on the state's clock.
type throttle struct {
	Rate     float64 `json:"rate"`     // 0: any
	Ceiling  float64 `json:"ceiling"`  // applies after a rejection, while a round has accepted next to nothing; 0: none
	Accepted float64 `json:"accepted"` // the rate of late; during a test, that of the round before it
	Stray    float64 `json:"stray"`    // the share of rejections that does not depend on the rate
	Rises    float64 `json:"rises"`    // about the good rounds since the last test

	Round     round `json:"round"`
	IsTesting bool  `json:"is_testing"`

	BusyAt     float64 `json:"busy_at"`    // the last request or response, or the end of a pause
	BusyAfter  float64 `json:"busy_after"` // the number of the last request by then
	RejectedAt float64 `json:"rejected_at"`
	SlowedAt   float64 `json:"slowed_at"` // when there last were too many rejections
}

// allowed returns the present rate, or 0 for any.
func (t *throttle) allowed() float64 {
	if wasLastRejected := t.RejectedAt-t.Round.Began >= t.Round.Lull.Since; t.Ceiling > 0 && wasLastRejected {
		return min(t.Rate, t.Ceiling)
	}
	return t.Rate
}

// countRejection notes a rejection that a limit may have caused.
func (t *throttle) countRejection(s sending) {
	t.RejectedAt = max(t.RejectedAt, s.at)
	isEarlier := s.number <= t.Round.After
	switch {
	case t.IsTesting && isEarlier:
		return
	case !t.IsTesting && t.Round.Rejected == 0: // the requests before it may have drawn on a burst
		before := t.Round.upTo(s.previous())
		t.Accepted = max(t.Accepted, before.accepted/max(before.seconds, shortestRound))
		t.Round = roundAfter(s.previous())
	case isEarlier: // it was overtaken by the one with which the round began
		t.Round.After--
	}
	t.Round.Rejected++
}

// countFailure notes a request that was neither accepted nor rejected.
func (t *throttle) countFailure(s sending) {
	if s.number > t.Round.After {
		t.Round.Failed++
	}
}

// scout starts requests slowly that no copy of a limit counts, so that the first ones find their limits for the rest.
func (t *throttle) scout(s sending) {
	if t.Rate == 0 && s.number <= warmUp {
		t.Rate, t.Rises = searchRate, headStart
	}
}

// pauseUntil keeps the requests that pile up in a pause from starting all at once.
func (t *throttle) pauseUntil(latest sending, end float64) {
	t.BusyAt = max(t.BusyAt, end)
	if t.Round.Rejected >= allWithLongWait {
		t.leaveFullSpeed(latest, end)
	}
}

// leaveFullSpeed guesses a rate if there is none.
func (t *throttle) leaveFullSpeed(latest sending, now float64) {
	t.SlowedAt = max(t.SlowedAt, now)
	if t.Rate > 0 {
		return
	}
	t.Rate, t.Rises = max(t.Accepted, searchRate), headStart
	if latest.at-t.Round.Began < shortestRound { // what was accepted of a burst shows no rate
		t.Round = roundAfter(latest)
	}
}

// advance ends the round if it is complete with the request last, or has expired. latest is the account's last request.
func (t *throttle) advance(last, latest sending) {
	t.Round.reconcile(latest)
	r := t.Round.upTo(last)
	if r.sent < 0 || r.seconds < 0 {
		return
	}
	wasQuiet := t.quietTime(last) > evidenceTTL
	t.BusyAt, t.BusyAfter, t.Ceiling = max(t.BusyAt, last.at), max(t.BusyAfter, last.number), 0
	t.Round.Lull.note(r)
	tolerated, byChance := t.tolerance()
	excess := r.rejected - tolerated*r.counted()

	switch {
	case wasQuiet:
		t.Rate, t.IsTesting, t.Round = 0, false, roundAfter(last)
	case t.IsTesting:
		t.endTest(r, last)
	case excess <= 0:
		t.speedUp(r, last)
	case excess >= byChance:
		t.leaveFullSpeed(latest, last.at)
		t.slowDown(r, latest)
	case r.isOverdue(): // its rejections stay close to the tolerance, so let a higher rate decide
		t.speedUp(r, last)
	}
}

// quietTime returns the seconds since BusyAt that the gaps between requests do not explain.
func (t *throttle) quietTime(last sending) float64 {
	if t.Rate == 0 {
		return last.at - t.BusyAt
	}
	return last.at - t.BusyAt - (max(last.number-t.BusyAfter, 0)+mostGapsAhead)/t.allowed()
}

// tolerance returns the share of rejections that a good round may have, and how many more may be bad luck.
func (t *throttle) tolerance() (share, byChance float64) {
	const shareAtRate, chanceAtRate, shareAtFullSpeed, chanceAtFullSpeed = 0.2, 2.5, 0.5, 8
	share = t.Stray + shareAtRate*(1-t.Stray/2)
	if t.Rate == 0 {
		return max(share, shareAtFullSpeed), chanceAtFullSpeed
	}
	return share, chanceAtRate
}

// speedUp ends a round with few rejections. That takes less evidence than to slow down.
func (t *throttle) speedUp(r result, last sending) {
	if !r.isLargeEnough() || r.seconds < shortestRound*2/3 {
		return
	}
	const fade = 0.02 // so that no limit can hide behind stray errors that have ended
	t.Stray *= 1 - fade
	t.Accepted, t.Round = max(r.rateOf(r.accepted), t.Accepted/2), roundAfter(last)
	switch isUsed := t.Rate > 0 && r.sent/r.seconds > t.Rate/3; {
	case isUsed:
		t.Rises++
		t.Rate = max(t.Rate*min(1+t.Rises*rise, 2), r.rateOf(r.accepted)) // successors can exceed the rate
	case last.at > t.SlowedAt+evidenceTTL:
		t.Rate = 0
	}
}

// slowDown begins a test, as soon as a round with too many rejections shows what rate is accepted.
func (t *throttle) slowDown(r result, latest sending) {
	const lucky = 1.5 // so many of the accepted requests may have been small, or not yet rejected
	switch {
	case r.seconds < shortestRound:
	case r.accepted < rateSample: // twice the rate that the most stray errors would need, and more if some are known
		atWorst := withStrays((r.accepted+1)/r.seconds, mostStray)
		t.Ceiling = max(2*withStrays(atWorst, t.Stray), slowestRate)
	case t.Round.Lull.Longest > max(r.seconds, 3*shortestRound)/2: // an outage, or a window that was used up
		t.Round = roundAfter(latest)
	default:
		t.Accepted = r.rateOf(r.accepted)
		// The test allows for only some of the stray errors, so that too high an estimate of them shrinks.
		t.Rate = max(withStrays(r.rateOf(r.accepted-lucky), t.Stray*t.Stray), slowestRate)
		t.IsTesting, t.Round = true, roundAfter(latest)
		t.Round.After++ // the next request has waited for the earlier gap only
	}
}

// endTest learns the share of stray errors. The more there are, the less certain the rate is, and the faster it rises.
func (t *throttle) endTest(r result, last sending) {
	if !r.isLargeEnough() || r.seconds < shortestRound {
		return
	}
	const weight = 0.75
	share := r.rejected / r.counted()
	t.Stray = min(t.Stray+weight*(share-t.Stray), mostStray)
	limit := max(withStrays(t.Accepted, min(max(t.Stray, share), mostStray)), t.Rate)
	t.Rate, t.Rises = limit*(1+2*(rise+t.Stray*t.Stray)), 2*headStart*t.Stray
	t.IsTesting, t.Round = false, roundAfter(last)
}

// withStrays returns the rate to send so that one is accepted, if this share of the requests gets a stray error.
func withStrays(accepted, share float64) float64 { return accepted / (1 - share) }
