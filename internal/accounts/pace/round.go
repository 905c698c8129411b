package pace

const (
	// minRoundRequests is the number of requests that a round needs before its result counts. With seven requests, a
	// single rejection stays below the tolerated share of a fifth.
	minRoundRequests = 7
	// A round that has lasted for longRoundSeconds needs only minLongRoundRequests. Otherwise a rate that is too low
	// would take minutes to rise.
	longRoundSeconds, minLongRoundRequests = 6.0, 3
)

// round is a period in which requests and rejections are counted, to decide whether the rate should change. It starts
// after the request with the number After. Its times are on the account's clock.
type round struct {
	After    float64 `json:"after"`
	Began    float64 `json:"began"`
	Rejected float64 `json:"rejected"`
	Failed   float64 `json:"failed"` // Failed counts errors that say nothing about a limit, such as network errors.

	IdlePeriod idlePeriod `json:"lull"`
}

// idlePeriod tracks the longest time within a round in which no request was accepted.
type idlePeriod struct {
	Accepted   float64 `json:"accepted"` // Accepted is about the round's highest count of accepted requests.
	Since      float64 `json:"since"`    // Since is the round's age, in seconds, when that count last rose.
	MaxSeconds float64 `json:"longest"`
}

func roundAfter(request Request) round { return round{After: request.Number, Began: request.At} }

// reconcile moves the start of the round back, so that the round has at least as many requests as failures. Redis can
// learn of failed requests that a process has granted without Redis. Without this correction, each of those failures
// would cancel out a later success.
func (r *round) reconcile(latest Request) {
	if failures := r.Rejected + r.Failed; failures > 0 {
		r.After = min(r.After, latest.Number-failures)
	}
}

// upTo returns the result that the round has if it ends with the request last.
func (r *round) upTo(last Request) result {
	sent := last.Number - r.After
	return result{seconds: last.At - r.Began, sent: sent, rejected: r.Rejected, accepted: max(sent-r.Failed-r.Rejected, 0)}
}

func (p *idlePeriod) note(r result) {
	p.MaxSeconds = max(p.MaxSeconds, r.seconds-p.Since)
	if r.accepted > p.Accepted {
		p.Accepted, p.Since = r.accepted, r.seconds
	}
	// Requests in flight count as accepted. Lower the stored count if such requests were rejected after all.
	p.Accepted = min(p.Accepted, r.accepted+1)
}

// result has the length of a round in seconds, and the numbers of its sent, accepted and rejected requests.
type result struct{ seconds, sent, accepted, rejected float64 }

// counted returns the number of accepted and rejected requests. Other failures say nothing about a limit.
func (r result) counted() float64 { return r.accepted + r.rejected }

func (r result) isLargeEnough() bool {
	return r.counted() >= minRoundRequests || (r.counted() >= minLongRoundRequests && r.seconds >= longRoundSeconds)
}

// isOverdue reports whether a round should end even without a clear result, because it has ten times the minimum number
// of requests, or has lasted for half a minute.
func (r result) isOverdue() bool {
	return r.accepted >= minAcceptedRequests && (r.counted() >= 10*minRoundRequests || r.seconds >= 5*longRoundSeconds)
}

// rateOf converts a part of the round's counted requests, such as the accepted ones, into requests a second. Requests
// that failed for other reasons are assumed to have the same share of that part.
func (r result) rateOf(requests float64) float64 { return requests / r.counted() * r.sent / r.seconds }
