package accounts

import "cmp"

// A throttle looks for the rate of a limit that no header reports. It counts requests in rounds, and slows down to the
// rate that was accepted if a round has too many rejections. That estimate may be wrong, and these rules bound the harm:
//
//   - Each other round raises the rate, by more and more.
//   - A slowdown that has only cost accepted requests is taken back in full. Its rejections count as stray errors.
//   - A very low rate, at which rounds take long, needs evidence that has lasted as long.
//   - A rate that is not used expires, and quiet time is no part of a round.
//   - A success lets the next request skip the gap (relay.go).

const (
	// A round usually has at least so many requests, and lasts at least so many seconds.
	roundSize, shortestRound = 20, 1.0
	// searchRate fills the shortest round. A search starts there, since too high a rate shows within a second, and too
	// low a rate takes many long rounds to correct.
	searchRate = roundSize / shortestRound
	// evidenceTTL is the seconds without a rejection after which a round and an unused rate expire.
	evidenceTTL = 15.0
	// largestStep is the most that a round divides or multiplies the rate by.
	largestStep = 4.0
	// rise is the share that the first good round adds to the rate. The second adds twice that, and so on.
	rise = 0.1
	// slowestRate is in requests a second.
	slowestRate = 0.1
)

// Shares of rejections in a round.
const (
	tooMany       = 0.5 // at full speed
	tooManyAtRate = 0.2
	mostStray     = 0.8
	nearlyAll     = 0.9
)

// throttle is the part of a pace that sets its rate. Its times are on the state's clock.
type throttle struct {
	Rate  float64 `json:"rate"`  // requests a second; 0: any
	Since float64 `json:"since"` // when the account was slowed down, or that was last taken back
	Rises float64 `json:"rises"` // good rounds since the last slowdown

	Round      round   `json:"round"`
	RejectedAt float64 `json:"rejected_at"`
	Accepted   float64 `json:"accepted"`            // requests a second, lately
	Stray      float64 `json:"stray"`               // the share of rejections that does not depend on the rate
	Before     result  `json:"before,omitzero"`     // the round that has caused a slowdown, until its effect is known
	TakenBack  result  `json:"taken_back,omitzero"` // the round that has ended one, until the next slowdown
}

// round counts the requests after the one with the number After.
type round struct {
	After    float64 `json:"after"`
	Began    float64 `json:"began"`
	Rejected float64 `json:"rejected"`
	Failed   float64 `json:"failed"` // errors of the server or the network, which say nothing about a limit
}

// counted returns how many of its requests up to this one were rejected, or count as accepted.
func (r round) counted(last sending) float64 { return max(last.number-r.After-r.Failed, 0) }

func roundAfter(s sending) round { return round{After: s.number, Began: s.at} }

// countRejection notes a rejection that a limit may have caused.
func (t *throttle) countRejection(s sending) {
	age := s.at - t.Round.Began
	isFirstInAWhile := t.RejectedAt == 0 || t.RejectedAt <= t.Round.Began-age/4
	t.RejectedAt = max(t.RejectedAt, s.at)
	if s.number <= t.Round.After {
		if t.Rate == 0 && t.Round.Rejected > 0 { // it was overtaken by the one with which the round began
			t.Round.After--
			t.Round.Rejected++
		}
		return
	}
	if isFirstInAWhile { // the requests before it may have drawn on a burst, or have had quiet times in between
		t.Accepted = max(t.Accepted, t.Round.counted(s.previous())/max(age, shortestRound))
		t.Round = roundAfter(s.previous())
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
	if t.Rate == 0 && s.number <= roundSize {
		t.Rate = searchRate
	}
}

// restart sets the rate for the time after a pause of so many seconds.
func (t *throttle) restart(last sending, pause float64) {
	if t.Rate == 0 && t.Round.Rejected >= allWithLongWait {
		t.guess(max(t.Accepted, searchRate), last.at)
		t.Round = roundAfter(last)
	}
	if pause < shortestRound/3 {
		return
	}
	// That is an outage or a window that is used up, which says nothing about a rate.
	if t.hasJustSlowed() {
		t.Rate = max(t.Rate, t.Before.Rate, t.Accepted, min(t.Before.Sent, 1/stagger))
	}
	t.Round, t.Before = roundAfter(sending{last.number, last.at + pause}), result{}
}

// guess sets a rate that no limit has caused, and which therefore rises quickly.
func (t *throttle) guess(rate, now float64) {
	t.Rate, t.Since, t.Rises, t.Before = rate, now, largestStep, result{}
}

func (t *throttle) hasJustSlowed() bool { return t.Before.Sent > 0 }

// advance ends the round if it is complete with the request last, or has expired. latest is the account's last request.
func (t *throttle) advance(last, latest sending) {
	sent, age := last.number-t.Round.After, last.at-t.Round.Began
	if sent < 0 || age <= 0 {
		return
	}
	counted := t.Round.counted(last)
	r := result{Rate: t.Rate, Sent: sent / age, Share: min(t.Round.Rejected/max(counted, 1), 1)}
	switch {
	case min(age, last.at-t.RejectedAt) > evidenceTTL && !r.hasUsedItsRate():
		t.Rate, t.Before = 0, result{}
	case min(counted/roundSize, age/shortestRound) >= t.lengthNeeded(r):
		t.judge(r, min(counted/roundSize, 1), last.at)
	case age < shortestRound && t.hasRejectedBurst(latest):
		t.guess(max(t.Accepted, (counted-t.Round.Rejected)/shortestRound, 1/stagger), last.at)
		last = latest
	default:
		return
	}
	t.Round = roundAfter(last)
	if t.hasJustSlowed() { // the requests in flight were not
		t.Round = roundAfter(latest)
	}
}

// hasRejectedBurst reports whether most of many requests at full speed were rejected. Such requests overtake each
// other, so their rejections may form no row.
func (t *throttle) hasRejectedBurst(latest sending) bool {
	all := result{Share: t.Round.Rejected / max(t.Round.counted(latest), 1)}
	return t.Rate == 0 && t.Round.Rejected >= roundSize*mostStray && all.exceeds(t.Stray)
}

// isSearching reports whether no limit is known to be near.
func (t *throttle) isSearching() bool { return t.Rate > 0 && t.Rises >= largestStep }

// lengthNeeded returns how long a round with this result has to be, as a multiple of the usual.
func (t *throttle) lengthNeeded(r result) float64 {
	mayBeBadLuck := t.Stray > tooManyAtRate || (r.Rate == 0 && r.Share < mostStray)
	switch {
	case r.Share <= t.Stray, t.isSearching() && r.Share < tooManyAtRate:
		return 1.0 / 3
	case t.hasJustSlowed() && r.Share > tooMany && r.Sent < 1.5*t.Before.accepted(): // no limit would reject so many
		return 0.5
	case r.exceeds(t.Stray) && mayBeBadLuck:
		return 2
	}
	return 1
}

// judge reacts to a complete round. Its weight is below 1 if it is short.
func (t *throttle) judge(r result, weight, now float64) {
	t.Accepted = max(r.accepted(), t.Accepted/2)
	if t.hasJustSlowed() {
		isStuck := r.Rate == slowestRate && r.Share > tooManyAtRate
		if isStuck || r.hasOnlyLostAgainst(t.Before) {
			t.Stray, t.TakenBack = min(r.Share, mostStray), r
			t.guess(max(t.Before.Sent, t.Rate*min(1/(1-t.Stray), largestStep)), now)
			return
		}
		if wasWithinLimit := r.Sent <= (1+rise)*t.limitOf(t.Before); wasWithinLimit && !r.exceeds(t.Before.Share) {
			t.Stray = min(r.Share, (t.Stray+r.Share)/2, mostStray) // the limit may have been overestimated
		}
	}
	tolerated := t.Stray
	if t.isSearching() { // there may be stray errors that no slowdown has shown yet
		tolerated = max(tolerated, tooManyAtRate)
	}
	if r.exceeds(tolerated) {
		t.slowDown(r, now)
		return
	}
	t.reviseStray(r, weight)
	t.speedUp(r)
}

// limitOf returns the rate that a round suggests. It allows for only some of the stray errors, so that too high an
// estimate of them shrinks with each slowdown.
func (t *throttle) limitOf(r result) float64 { return r.accepted() / (1 - 0.6*t.Stray) }

func (t *throttle) slowDown(r result, now float64) {
	if t.Rate == 0 {
		t.Since = now
	}
	if r.Sent > 2*t.TakenBack.Sent && r.accepted() < 2*t.TakenBack.accepted() { // it was a limit after all
		t.Stray /= largestStep
	}
	t.TakenBack = result{}
	step := 1 + (largestStep-1)*(1-t.Stray)
	oneStepDown := min(r.Sent, cmp.Or(t.Rate, searchRate)) / step
	// The fewer requests were accepted, the less their rate says. This floor sinks while the rejections last.
	const highestFloor, floorLasts = 3.0, 25.0 // requests a second; seconds
	floor := r.Share * highestFloor * min(floorLasts/max(now-t.Since, 1), 1)
	t.Rate = max(t.limitOf(r), oneStepDown, floor, slowestRate)
	t.Rises = largestStep * t.Stray

	// Of several slowdowns in a row, the fastest round is the best to compare with, unless things have got worse.
	if r.Sent > t.Before.Sent || (r.Share < nearlyAll && r.exceeds(t.Before.Share)) {
		t.Before = r
	}
}

// reviseStray follows a round without too many rejections. The estimate fades, so that a limit cannot hide behind it.
func (t *throttle) reviseStray(r result, weight float64) {
	const fade, withoutProof = 0.02, 1.0 / 3
	t.Stray *= 1 - weight*fade
	if r.Share < t.Stray/3 {
		t.Stray *= 1 - weight/2
	}
	if r.Rate == 0 {
		t.Stray = max(t.Stray, min((t.Stray+r.Share)/2, withoutProof))
	}
}

func (t *throttle) speedUp(r result) {
	t.Before = result{}
	switch {
	case !r.hasUsedItsRate():
		t.Rate = 0
	case t.isSearching() && r.Share <= tooManyAtRate, r.Share <= t.Stray+min(t.Stray/3, tooManyAtRate/2):
		t.Rises++
		t.Rate = max(t.Rate*min(1+t.Rises*rise, 2), r.accepted()) // successors can exceed the rate
	default: // the limit may be near
		t.Rises += 0.5
		t.Rate *= 1 + (rise+t.Stray)/2
	}
}

// result describes a round.
type result struct {
	Rate  float64 `json:"rate"`  // that was allowed
	Sent  float64 `json:"sent"`  // requests a second
	Share float64 `json:"share"` // of rejections, among the requests that count
}

func (r result) accepted() float64 { return r.Sent * (1 - r.Share) }

func (r result) hasUsedItsRate() bool { return r.Rate > 0 && r.Sent > r.Rate/3 }

// exceeds reports whether a round has clearly more rejections than a share.
func (r result) exceeds(share float64) bool {
	if r.Rate == 0 {
		return r.Share > tooMany+share/2
	}
	return r.Share > tooManyAtRate+nearlyAll*share
}

// hasOnlyLostAgainst reports whether sending less has left the share of rejections as it was, as with stray errors.
// A limit would have accepted as many requests as before, and so have rejected a smaller share.
func (r result) hasOnlyLostAgainst(before result) bool {
	ifStray := min(before.Share, 1-1.0/roundSize)
	ifLimit := max(1-(1-ifStray)*before.Sent/r.Sent, 0)
	canTell := ifStray-ifLimit > tooManyAtRate
	isAlike := r.Share > 2*tooManyAtRate && r.Share < nearlyAll && !r.exceeds(before.Share)
	return canTell && isAlike && r.Share > ifStray-0.4*(ifStray-ifLimit)
}
