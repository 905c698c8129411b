package pace

const (
	// minRoundRequests is the size of a round. One rejection among them stays within the tolerated fifth.
	minRoundRequests = 7
	// After longRoundSeconds, minLongRoundRequests are enough. Otherwise too low a rate would last for minutes.
	longRoundSeconds, minLongRoundRequests = 6.0, 3
)

// round counts the requests after the one with the number After. Its times are on the account's clock.
type round struct {
	After    float64 `json:"after"`
	Began    float64 `json:"began"`
	Rejected float64 `json:"rejected"`
	Failed   float64 `json:"failed"` // errors that say nothing about a limit, such as those of the network

	IdlePeriod idlePeriod `json:"lull"`
}

// idlePeriod finds the longest time of a round in which no request was accepted.
type idlePeriod struct {
	Accepted   float64 `json:"accepted"` // about the highest count so far
	Since      float64 `json:"since"`    // the age of the round when it was reached
	MaxSeconds float64 `json:"longest"`
}

func roundAfter(request Request) round { return round{After: request.Number, Began: request.At} }

// reconcile gives the round at least as many requests as failures. Redis can learn of the failures of requests that it
// has not granted, and they would hide as many later successes.
func (r *round) reconcile(latest Request) {
	if failures := r.Rejected + r.Failed; failures > 0 {
		r.After = min(r.After, latest.Number-failures)
	}
}

// upTo returns the result of the round, if it ends with this request.
func (r *round) upTo(last Request) result {
	sent := last.Number - r.After
	return result{seconds: last.At - r.Began, sent: sent, rejected: r.Rejected, accepted: max(sent-r.Failed-r.Rejected, 0)}
}

func (p *idlePeriod) note(r result) {
	p.MaxSeconds = max(p.MaxSeconds, r.seconds-p.Since)
	if r.accepted > p.Accepted {
		p.Accepted, p.Since = r.accepted, r.seconds
	}
	p.Accepted = min(p.Accepted, r.accepted+1) // the count included requests in flight that were rejected later
}

// result has the length and the requests of a round.
type result struct{ seconds, sent, accepted, rejected float64 }

// counted returns the number of requests that say something about a limit.
func (r result) counted() float64 { return r.accepted + r.rejected }

func (r result) isLargeEnough() bool {
	return r.counted() >= minRoundRequests || (r.counted() >= minLongRoundRequests && r.seconds >= longRoundSeconds)
}

// isOverdue reports whether a round has ten times its minimum size, or has lasted for half a minute.
func (r result) isOverdue() bool {
	return r.accepted >= minAcceptedRequests && (r.counted() >= 10*minRoundRequests || r.seconds >= 5*longRoundSeconds)
}

// rateOf converts some of the counted requests into requests a second. The others are assumed to have fared alike.
func (r result) rateOf(requests float64) float64 { return requests / r.counted() * r.sent / r.seconds }
