package holdsweep

import "time"

// note is what Temporal has reported about the run of a hold, to any worker. Workers share its JSON.
type note struct {
	AnsweredAt   time.Time `json:"answered,omitzero"` // when a query last succeeded
	FreeAt       time.Time `json:"free,omitzero"`     // when the hold may be freed; zero until the run is known to be closed
	FailingSince time.Time `json:"failing,omitzero"`  // when the first failed query after AnsweredAt was sent
}

// dueAt returns when a worker has to query Temporal again.
func (n *note) dueAt() time.Time {
	if !n.FreeAt.IsZero() {
		return n.FreeAt
	}
	return n.AnsweredAt.Add(askEvery)
}

// merge adopts the note of other workers, unless that note is older or lies in the future.
func (n *note) merge(shared note) {
	isPlausible := time.Until(shared.AnsweredAt) <= maxClockSkew && time.Until(shared.FreeAt) <= grace+maxClockSkew
	isNewer := shared.AnsweredAt.After(n.AnsweredAt) || (shared.AnsweredAt.Equal(n.AnsweredAt) && n.FailingSince.IsZero())
	if isPlausible && isNewer {
		*n = shared
	}
}

// recordFailure records that a request to Temporal has failed. The note stays due, so that another worker tries.
func (n *note) recordFailure(sentAt time.Time) {
	if n.FailingSince.IsZero() {
		n.FailingSince = sentAt
	}
}

// recordAnswer records a response of Temporal, and reports whether the hold may be freed now.
//
// closedAt is on the server's clock. So a worker whose clock is ahead frees the hold before the grace period is over, and
// a worker whose clock is behind frees it late.
func (n *note) recordAnswer(run runState) (mayFree bool) {
	now := time.Now()
	switch {
	case !run.isClosed:
		n.FreeAt = time.Time{}
	case !run.closedAt.IsZero():
		n.postpone(run.closedAt.Add(grace))
	case n.FreeAt.IsZero():
		n.FreeAt = now.Add(grace)
	}
	// If no worker has reached Temporal for a while, the workers of the run's activities may not have reached it
	// either. Give them time to notice that the run has closed.
	if run.isClosed && !n.FailingSince.IsZero() && now.Sub(n.FailingSince) >= askEvery {
		n.postpone(now.Add(askEvery + requestTimeout))
	}
	n.AnsweredAt = now
	n.FailingSince = time.Time{}
	return run.isClosed && !now.Before(n.FreeAt)
}

func (n *note) postpone(freeAt time.Time) {
	if freeAt.After(n.FreeAt) {
		n.FreeAt = freeAt
	}
}

// runState is a response of Temporal about a run.
type runState struct {
	isClosed bool
	closedAt time.Time // zero if unknown: the run was deleted, or the server's clock is ahead
}
