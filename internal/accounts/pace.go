package accounts

import (
	"strings"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
)

// A rejection is the request's own, until the rejections of other requests show that it is the account's. A success
// can take minutes and a rejection comes immediately, so a request counts as accepted until it is rejected. Requests
// are numbered in the order of their grants.

const (
	// A round has at least so many requests, and lasts at least so many seconds.
	roundSize, shortestRound = 20, 1.0
	// tooMany is the share of rejections in a round above which the account slows down.
	tooMany = 0.5
	// headroom is the rate after such a round, as a multiple of the rate that was accepted.
	headroom = 1.1
	// calmRounds is for how many rounds that rate stays, or rises gently if nothing is rejected. After them, it
	// rises by the factor speedUp.
	calmRounds, speedUp = 12, 1.6
	// slowestRate is in requests a second.
	slowestRate = 1.0 / 15

	// allRejected is the number of rejections in a row that pause the account. If they name a long wait, fewer do.
	allRejected, allWithLongWait = 10, 3
	// remembered is the number of requests among which such a row is looked for.
	remembered = 64
	// The first pause is short, since a fast API rejects ten in a row at each burst. Each further one is three times as long.
	firstPause, longestPause = 100 * time.Millisecond, 10 * time.Second
)

// mark is the outcome of one request.
type mark = byte

const (
	notRejected mark = '.'
	rejected    mark = 'x'
	toldToWait  mark = 'w' // its first rejection, with a Retry-After of over a second
	excused     mark = '-' // this rejection says nothing about the account
)

// pace is what the rejections of an account have shown.
type pace struct {
	Rate   float64 `json:"rate"`    // requests a second; 0: any
	IsOpen bool    `json:"is_open"` // a request was accepted since the last pause, or since the beginning

	Pauses int `json:"pauses"`   // so far
	InARow int `json:"in_a_row"` // pauses since IsOpen was last true

	// Marks has the outcomes of the last requests since that pause, up to the one with the number Last.
	Marks string  `json:"marks"`
	Last  float64 `json:"last"`

	Round     round   `json:"round"`
	Accepted  float64 `json:"accepted"`   // requests a second in the last round
	Stray     float64 `json:"stray"`      // the share of rejections that does not depend on the rate
	Calm      int     `json:"calm"`       // the rounds for which Rate stays
	HasSlowed bool    `json:"has_slowed"` // after the last round
	// Proven is the rate that was accepted in the first round after a slowdown. A real limit keeps accepting that many.
	Proven float64 `json:"proven"`
}

// round counts the requests after the one with the number After.
type round struct {
	After    float64 `json:"after"`
	Began    float64 `json:"began"` // on the state's clock
	Rejected float64 `json:"rejected"`
	Excused  float64 `json:"excused"`
}

// upTo returns the number of requests that count if the round ends with this one, and its seconds.
func (r round) upTo(last sending) (sent, age float64) {
	return max(last.number-r.After-r.Excused, 0), last.at - r.Began
}

// sending is the number of a request, and when it was granted on the state's clock.
type sending struct{ number, at float64 }

// gap returns the least time between two requests.
func (p *pace) gap() (seconds float64) {
	if p.Rate > 0 {
		seconds = 1 / p.Rate
	}
	if !p.IsOpen {
		return max(seconds, stagger)
	}
	return seconds
}

// accept notes a response that is no rejection. latest is the last request of the account so far.
func (p *pace) accept(isSincePause bool, latest sending) {
	if isSincePause {
		p.IsOpen, p.InARow = true, 0
	}
	p.endRound(latest)
}

// scout starts requests slowly that no copy of a limit counts, so that the first ones find their limits for the rest.
func (p *pace) scout() {
	const rate = 20
	if p.Rate == 0 && p.Accepted < rate {
		p.Rate, p.Calm = rate, 0
	}
}

// reject notes a rejection, and reports whether the account has to pause.
func (p *pace) reject(s sending, m mark, isSincePause bool) (mustPause bool) {
	if !isSincePause {
		m = excused
	}
	p.endRound(sending{s.number - 1, s.at})
	switch {
	case s.number <= p.Round.After:
	case m == excused:
		p.Round.Excused++
	default:
		p.Round.Rejected++
	}
	p.setMark(s.number, m)
	if m == excused || !p.areAllRejected() {
		return false
	}
	if p.InARow == 0 {
		p.restartSlowly(s)
	}
	return true
}

// restartSlowly sets the rate for the time after a pause. The first rate is about what was accepted before it, and
// rises quickly.
func (p *pace) restartSlowly(last sending) {
	if p.Rate > 0 { // at a slow rate, so many in a row are an outage and no limit
		p.Rate, p.Calm = max(p.Rate/3, min(p.Rate, 1/stagger)), calmRounds/2
		return
	}
	sent, age := p.Round.upTo(last)
	accepted := (sent - p.Round.Rejected) / max(age, shortestRound)
	p.Rate, p.Calm = max(accepted, p.Accepted, 1/stagger), 0
}

func (p *pace) setMark(number float64, m mark) {
	marks := []byte(p.Marks + strings.Repeat(string(notRejected), int(min(max(number-p.Last, 0), remembered))))
	p.Last = max(p.Last, number)
	if i := len(marks) - 1 - int(p.Last-number); i >= 0 {
		marks[i] = m
	}
	p.Marks = string(marks[max(len(marks)-remembered, 0):])
}

// areAllRejected reports whether so many requests in a row were rejected that stray errors do not explain it.
func (p *pace) areAllRejected() bool {
	start := strings.LastIndexByte(p.Marks, notRejected) + 1
	earlier, run := p.Marks[:start], p.Marks[start:]
	if p.InARow > 0 && earlier == "" {
		return true
	}
	strays := len(earlier) - strings.Count(earlier, string(notRejected)) - strings.Count(earlier, string(excused))
	counted := len(run) - strings.Count(run, string(excused))
	return float64(counted) >= allRejected/(1-p.Stray) || strings.Count(run, string(toldToWait)) >= allWithLongWait+strays
}

// beginPause notes a pause after the request with this number, and returns its length if no rejection names one.
func (p *pace) beginPause(after, now float64) time.Duration {
	p.Round = round{After: after, Began: now}
	p.Pauses++
	p.InARow++
	p.IsOpen, p.Marks, p.Last = false, "", after

	length := firstPause
	for i := 1; i < p.InARow && length < longestPause; i++ {
		length *= 3
	}
	return backoff.Jitter(min(length, longestPause))
}

// endRound sets the rate if the round is complete with a request.
func (p *pace) endRound(last sending) {
	sent, age := p.Round.upTo(last)
	isComplete := sent >= roundSize && age >= shortestRound
	if p.Rate > 0 && p.Calm == 0 && p.Round.Rejected == 0 { // it is looking for the limit, and need not count long
		isComplete = sent >= roundSize/2 && age >= shortestRound/3
	}
	if isComplete && !p.mayBeBadLuck(sent) {
		rejected := min(p.Round.Rejected, sent)
		p.setRate(rejected/sent, (sent-rejected)/age)
		p.Round = round{After: last.number, Began: last.at}
	}
}

// mayBeBadLuck reports whether a round would slow the account down, but is still too short to be sure.
func (p *pace) mayBeBadLuck(sent float64) bool {
	share := p.Round.Rejected / sent
	return sent < 2*roundSize && share > max(many, p.Stray+noise) && share <= mostStray+p.Stray/2
}

// Shares of rejections in a round.
const (
	few       = 0.03
	noise     = 0.15
	many      = 0.25 // at a rate
	mostStray = 0.7
)

// setRate reacts to a round with a share of rejections, in which so many requests a second were accepted.
func (p *pace) setRate(share, accepted float64) {
	hasMany := share > max(many, p.Stray+noise)
	// Slowing down has not helped if the known stray errors are still there, or if the accepted rate has fallen too.
	areKnown := p.HasSlowed && p.Stray > many && share > many && share <= mostStray
	areNew := share > many && (p.HasSlowed || share <= mostStray) && accepted < 0.65*p.Proven
	if p.HasSlowed && p.Proven == 0 { // earlier rounds may have drawn on a burst
		p.Proven = accepted
	}
	p.Accepted, p.HasSlowed = accepted, false

	switch {
	case accepted == 0: // pauses deal with that
	case p.Rate == 0 && share <= tooMany+p.Stray/2:
		p.Stray = min((p.Stray+share)/2, max(p.Stray, 1.0/3))
	case p.Rate > 0 && (areKnown || areNew):
		p.Rate, p.Calm, p.Stray, p.Proven = 0, 0, min(share, 0.9), 0
	case hasMany:
		p.Rate, p.Calm, p.HasSlowed = max(headroom*accepted, slowestRate), calmRounds, true
	default:
		p.speedUp(share, accepted)
	}
}

// speedUp follows a round with few rejections.
func (p *pace) speedUp(share, accepted float64) {
	if share < noise {
		p.Proven = 0
	}
	if share < p.Stray/3 {
		p.Stray /= 2
	}
	switch {
	case p.Rate > 4*accepted: // the callers need far less
		p.Rate, p.Calm, p.Proven = 0, 0, 0
	case p.Calm == 0:
		p.Rate *= speedUp
	case share <= p.Stray+few:
		p.Rate, p.Calm = headroom*p.Rate, max(p.Calm-3, 0)
	default:
		p.Calm--
	}
}
