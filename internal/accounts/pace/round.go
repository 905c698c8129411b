package pace

const (
	// minRoundRequests is how many requests a round (one measurement period) needs before it can change the rate. With
	// seven requests, a single rejection stays below the 20 % of rejections that are tolerated.
	minRoundRequests = 7
	// After longRoundSeconds of measuring, minLongRoundRequests requests are enough to change the rate. Otherwise a
	// very low rate would take minutes to rise.
	longRoundSeconds, minLongRoundRequests = 6.0, 3
)

// round is a measurement period, in which requests and rejections are counted to decide whether the rate should change.
// It covers the requests whose sequence numbers are above After, and starts at the time Began.
type round struct {
	After    float64 `json:"after"`
	Began    float64 `json:"began"`
	Rejected float64 `json:"rejected"`
	Failed   float64 `json:"failed"` // Failed counts errors that say nothing about a limit, such as network errors.

	IdlePeriod idlePeriod `json:"lull"`
}

// idlePeriod tracks the longest time in which no request was accepted, within one round (measurement period). A long
// time suggests an outage.
type idlePeriod struct {
	// Accepted is roughly the highest number of accepted requests that the round has counted so far.
	Accepted float64 `json:"accepted"`
	// Since is the start of the current idle period: the time at which the number of accepted requests last rose, in
	// seconds from the start of the round.
	Since float64 `json:"since"`
	// MaxSeconds is the length of the longest idle period so far.
	MaxSeconds float64 `json:"longest"`
}

func roundAfter(request Request) round { return round{After: request.Number, Began: request.At} }

// reconcile lowers r.After if necessary, so that r never counts more failed requests than sent requests. That can
// happen when a process sends requests without asking Redis, and later reports their failures to Redis. Each surplus
// failure would otherwise hide one future success.
func (r *round) reconcile(latest Request) {
	if failures := r.Rejected + r.Failed; failures > 0 {
		r.After = min(r.After, latest.Number-failures)
	}
}

// upTo returns the duration and the request counts from the start of r up to and including the request last.
func (r *round) upTo(last Request) result {
	sent := last.Number - r.After
	return result{seconds: last.At - r.Began, sent: sent, rejected: r.Rejected, accepted: max(sent-r.Failed-r.Rejected, 0)}
}

func (p *idlePeriod) note(r result) {
	p.MaxSeconds = max(p.MaxSeconds, r.seconds-p.Since)
	if r.accepted > p.Accepted {
		p.Accepted, p.Since = r.accepted, r.seconds
	}
	// Requests in flight count as accepted, so the count falls when they are rejected after all. Lower p.Accepted too
	// in that case.
	p.Accepted = min(p.Accepted, r.accepted+1)
}

// result holds the totals of one round (measurement period): its length in seconds, and the numbers of sent, accepted
// and rejected requests.
type result struct{ seconds, sent, accepted, rejected float64 }

// counted returns the number of accepted and rejected requests. Other failures say nothing about a limit.
func (r result) counted() float64 { return r.accepted + r.rejected }

func (r result) isLargeEnough() bool {
	return r.counted() >= minRoundRequests || (r.counted() >= minLongRoundRequests && r.seconds >= longRoundSeconds)
}

// isOverdue reports whether a measurement should end although it is still unclear whether too many requests are
// rejected. That is so after 70 requests or 30 s, provided that at least minAcceptedRequests were accepted.
func (r result) isOverdue() bool {
	return r.accepted >= minAcceptedRequests && (r.counted() >= 10*minRoundRequests || r.seconds >= 5*longRoundSeconds)
}

// rateOf converts a number of requests, such as r.accepted, into requests a second. It scales the number up to make up
// for requests without a result, such as network errors. For example, if 10 requests were sent in 1 s, and 4 were
// accepted and 4 rejected, rateOf(4) is 5.
func (r result) rateOf(requests float64) float64 { return requests / r.counted() * r.sent / r.seconds }
