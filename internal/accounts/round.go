package accounts

// A round needs roundSize requests, or smallRound after longRound seconds. Otherwise too low a rate would last for minutes.
const roundSize, smallRound, longRound = 7, 3, 6.0

// round counts the requests after the one with the number After. Its times are on the state's clock.
type round struct {
	After    float64 `json:"after"`
	Began    float64 `json:"began"`
	Rejected float64 `json:"rejected"`
	Failed   float64 `json:"failed"` // errors that say nothing about a limit, such as those of the network

	Lull lull `json:"lull"`
}

// lull finds the longest time of a round in which no request was accepted.
type lull struct {
	Accepted float64 `json:"accepted"` // about the highest count so far
	Since    float64 `json:"since"`    // the age of the round when it was reached
	Longest  float64 `json:"longest"`
}

func roundAfter(s sending) round { return round{After: s.number, Began: s.at} }

// reconcile gives the round at least as many requests as failures. Redis can learn of the failures of requests that it
// has not granted, and they would hide as many later successes.
func (r *round) reconcile(latest sending) {
	if failures := r.Rejected + r.Failed; failures > 0 {
		r.After = min(r.After, latest.number-failures)
	}
}

// upTo returns the result of the round, if it ends with this request.
func (r *round) upTo(last sending) result {
	sent := last.number - r.After
	return result{seconds: last.at - r.Began, sent: sent, rejected: r.Rejected, accepted: max(sent-r.Failed-r.Rejected, 0)}
}

func (l *lull) note(r result) {
	l.Longest = max(l.Longest, r.seconds-l.Since)
	if r.accepted > l.Accepted {
		l.Accepted, l.Since = r.accepted, r.seconds
	}
	l.Accepted = min(l.Accepted, r.accepted+1) // it has included requests in flight, and one usually is
}

// result has the length and the requests of a round.
type result struct{ seconds, sent, accepted, rejected float64 }

// counted returns the number of requests that say something about a limit.
func (r result) counted() float64 { return r.accepted + r.rejected }

func (r result) isLargeEnough() bool {
	return r.counted() >= roundSize || (r.counted() >= smallRound && r.seconds >= longRound)
}

// isOverdue reports whether a round should long have shown a result.
func (r result) isOverdue() bool {
	return r.accepted >= rateSample && (r.counted() >= 10*roundSize || r.seconds >= 5*longRound)
}

// rateOf converts some of the counted requests into requests a second. The others are assumed to have fared alike.
func (r result) rateOf(requests float64) float64 { return requests / r.counted() * r.sent / r.seconds }
