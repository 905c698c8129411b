package accounts

import (
	"math"
	"strings"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
)

// A rejection is the request's own, until the rejections of other requests show that it is the account's. A success
// can take minutes and a rejection comes immediately, so a request counts as accepted until it fails. Requests are
// numbered in the order of their grants.

const (
	// warmUp is the number of requests without a rejection that halve the stagger.
	warmUp = 20

	// allRejected is the number of rejections in a row that pause the account. If they name a long wait, fewer do.
	allRejected, allWithLongWait = 10, 3
	// remembered is the number of requests among which such a row is looked for.
	remembered = 64
	// The first pause is short, since a fast API rejects ten in a row at each burst. Each further one is twice as long.
	firstPause, longestPause = 100 * time.Millisecond, 10 * time.Second
)

// mark is the outcome of one request.
type mark = byte

const (
	notRejected mark = '.'
	rejected    mark = 'x'
	toldToWait  mark = 'w' // its first rejection, with a Retry-After of over a second
	excused     mark = '-' // this failure is no reason for a pause
)

// pace is what the rejections of an account have shown: when it has to pause, and its rate.
type pace struct {
	throttle
	IsOpen bool `json:"is_open"` // requests need no stagger, usually because one counts as accepted since the last pause

	Pauses      int     `json:"pauses"`       // so far
	InARow      int     `json:"in_a_row"`     // pauses with nothing but failures in between
	PausedAfter float64 `json:"paused_after"` // the number of the request after which the last pause began
	ResumesAt   float64 `json:"resumes_at"`   // when that pause ends, on the state's clock

	// Marks has the outcomes of the last requests, up to the one with the number Last, without rows that caused a pause.
	Marks string  `json:"marks"`
	Last  float64 `json:"last"`
}

// sending is the number of a request, and when it was granted on the state's clock.
type sending struct{ number, at float64 }

func (s sending) previous() sending { return sending{s.number - 1, s.at} }

// gap returns the least time between two requests, after so many were granted.
func (p *pace) gap(granted float64) (seconds float64) {
	if p.Rate > 0 {
		seconds = 1 / p.allowed()
	}
	if p.IsOpen {
		return seconds
	}
	const step, mostHalvings = 5, 8 // each change is a write to Redis
	inFlight := step * math.Floor(max(granted-p.Last, 0)/step)
	return max(seconds, stagger*math.Exp2(-min(inFlight/warmUp, mostHalvings)))
}

// accept notes a response that is neither a rejection nor an error of the server.
func (p *pace) accept(isSincePause bool) {
	if isSincePause {
		p.IsOpen, p.InARow = true, 0
	}
}

// fail notes a request that was not accepted, and reports whether the account has to pause.
func (p *pace) fail(s sending, m mark) (mustPause bool) {
	if s.number <= p.PausedAfter {
		return false
	}
	p.setMark(s.number, m)
	_, run := p.lastRun()
	hasCallInFlight := float64(len(run)) < min(p.Last-p.PausedAfter, remembered)
	wasQuiet := s.number == p.PausedAfter+1 && s.at > p.ResumesAt+evidenceTTL // nobody had waited
	if hasCallInFlight || wasQuiet {
		p.InARow = 0
	}
	if hasCallInFlight && p.Rate > 0 { // otherwise stray errors would keep long calls at the stagger
		p.IsOpen = true
	}
	return m != excused && p.areAllRejected()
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
	earlier, run := p.lastRun()
	strays := rejectionsIn(earlier)
	if p.InARow > 0 { // one rejection continues an outage only if the account used to be sound
		const mostChances = 2
		forEachSuccess := (strays + allRejected) / (strings.Count(earlier, string(notRejected)) + 1)
		return rejectionsIn(run) > max(strays/3, min(forEachSuccess, mostChances))
	}
	return rejectionsIn(run) >= max(allRejected, strays) || strings.Count(run, string(toldToWait)) >= allWithLongWait+strays
}

// lastRun splits the marks after the last request that has not failed.
func (p *pace) lastRun() (earlier, run string) {
	start := strings.LastIndexByte(p.Marks, notRejected) + 1
	return p.Marks[:start], p.Marks[start:]
}

func rejectionsIn(marks string) int {
	return strings.Count(marks, string(rejected)) + strings.Count(marks, string(toldToWait))
}

// nextPause returns the length of a pause for which no rejection names one.
func (p *pace) nextPause() time.Duration {
	length := durationOf(firstPause.Seconds() * math.Exp2(float64(p.InARow)))
	return backoff.Jitter(min(length, longestPause))
}

// beginPause notes a pause of so many seconds after a request.
func (p *pace) beginPause(last sending, seconds float64) {
	p.Pauses++
	p.InARow++
	p.IsOpen, p.Last, p.PausedAfter = false, last.number, last.number
	p.Marks, _ = p.lastRun()
	p.ResumesAt = last.at + seconds
	p.pauseUntil(last, p.ResumesAt)
}

// merge adds the pace that a process has kept without Redis. lag is how far its numbers and its clock are behind.
// Redis has granted requests whose outcomes it will never learn, so its own counts are void.
func (p *pace) merge(own pace, last, lag sending) {
	p.IsOpen = p.IsOpen || (own.IsOpen && own.Pauses >= p.Pauses)
	if knowsLess := own.RejectedAt == 0 || own.RejectedAt+lag.at < p.RejectedAt-shortestRound; knowsLess {
		p.Round, p.Marks, p.Last = roundAfter(last), "", last.number
		return
	}
	own.IsOpen, own.Pauses = p.IsOpen, p.Pauses
	own.Last += lag.number
	own.BusyAfter += lag.number
	own.PausedAfter += lag.number
	own.Round.After += lag.number
	own.Round.Began += lag.at
	own.ResumesAt += lag.at
	own.SlowedAt += lag.at
	own.BusyAt += lag.at
	own.RejectedAt += lag.at
	*p = own
}
