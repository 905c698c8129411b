package accounts

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"time"

	"github.com/compozy/temporal-redis/internal/accounts/pace"
)

// All times in a state are seconds. They count from the moment that it describes, or are readings of its Clock. So no
// clock is compared with another, and a clock that is set back prolongs nothing. account.lua repeats advance, delay
// and take.

const (
	// reserveShare of each bucket stays free for errors of the estimates, and for other programs that use the key.
	// Urgent requests may use half of it.
	reserveShare = 0.1
	// maxUrgentPriority is the last priority that counts as urgent.
	maxUrgentPriority = 2
	// timerSlackSeconds is how late a request may be without delaying the next. Timers are too coarse for a fast pace.
	timerSlackSeconds = 0.02
	// lineTTLSeconds is how long the line of a process counts after it has last polled.
	lineTTLSeconds = 1.0
	// latePenaltySeconds is subtracted from the age of a request that is close to its deadline (deadline.go). It is
	// longer than any wait, so that such a request sorts behind all others of its priority.
	latePenaltySeconds = 1e7
)

// state is the copy of one account's limits. It is stored as JSON.
type state struct {
	Host    string  `json:"host"`
	Model   string  `json:"model"`
	Limit   string  `json:"limit"`
	Epoch   uint32  `json:"epoch"`   // random, and new whenever Redis has no state; 0 if it is not from Redis
	Version int     `json:"version"` // the number of swaps in Redis
	Clock   float64 `json:"clock"`   // the age of the state

	Buckets map[string]bucket `json:"buckets,omitempty"` // by a name for people, such as "input tokens"
	Taken   cost              `json:"taken"`             // by all requests so far

	Pause           float64 `json:"pause"` // the time until it ends
	IntervalSeconds float64 `json:"gap"`   // the least time between two requests
	Next            float64 `json:"next"`  // what is left of the current interval; down to -timerSlackSeconds

	// These are by the id of a process, and have maxListed entries at most; see overflow.go.
	Lines    map[string]head     `json:"lines,omitempty"`    // the lines whose turns come first
	Retrying map[string]retrying `json:"retrying,omitempty"` // the backoffs that end last. Clones share this map.
	// unlisted is the number of further lines, according to the last reply of Redis. It is not stored.
	unlisted int

	// The script leaves these alone.
	Pace       pace.Controller `json:"pace"`
	Status     int             `json:"status"`                // of the rejection that caused the last pause
	Code       string          `json:"code,omitempty"`        // the provider's for an account without credit, until it accepts a request
	MixedUntil float64         `json:"mixed_until,omitempty"` // see correction.noteMixedLimits
	IsDenied   bool            `json:"is_denied,omitempty"`   // the last response has denied the credential
	StalledAt  float64         `json:"stalled_at,omitempty"`  // when the first of the rejections came that no other response has followed
}

// head is the first request in the line of a process.
type head struct {
	Priority int     `json:"priority"` // 1 is first
	Age      float64 `json:"age"`      // less latePenaltySeconds if it has moved back
	Cost     cost    `json:"cost"`
	Length   int     `json:"length"` // of the line
	TTL      float64 `json:"ttl"`
	// IsReplacement means that it need not wait for the interval; see replacements.
	IsReplacement bool `json:"is_successor,omitempty"`
}

func (h head) precedes(other head) bool {
	if h.Priority != other.Priority {
		return h.Priority < other.Priority
	}
	return h.Age > other.Age
}

// waited returns the real age.
func (h head) waited() float64 {
	if h.Age < 0 {
		return h.Age + latePenaltySeconds
	}
	return h.Age
}

func newState(k key) state {
	return state{Host: k.host, Model: k.model, Limit: k.limit, IntervalSeconds: pace.StartIntervalSeconds}
}

// newStoredState returns the state that a store begins with.
func newStoredState(k key) state {
	s := newState(k)
	s.Epoch = rand.Uint32() | 1
	return s
}

// clone returns a state that shares nothing with s.
func (s *state) clone() state {
	c := *s
	c.Buckets, c.Lines = maps.Clone(s.Buckets), maps.Clone(s.Lines)
	return c
}

// advance lets time pass.
func (s *state) advance(d time.Duration) {
	passed := max(d.Seconds(), 0)
	s.Clock += passed
	s.Pause = max(s.Pause-passed, 0)
	s.Next = max(s.Next-passed, -timerSlackSeconds)
	for name, b := range s.Buckets {
		b.Left = min(b.Left+b.Rate*passed, b.Size)
		b.TTLSeconds = max(b.TTLSeconds-passed, 0)
		s.Buckets[name] = b
	}
	for process, h := range s.Lines {
		h.Age += passed
		h.TTL -= passed
		s.Lines[process] = h
		if h.TTL <= 0 {
			delete(s.Lines, process)
		}
	}
}

// chargeFor returns the cost to charge for an estimate. One that exceeds a whole bucket is wrong, as for a cached
// prompt, or else the provider will say so. Waiting helps in neither case.
func (s *state) chargeFor(estimate cost) cost {
	charged := estimate
	for _, b := range s.Buckets {
		if estimate[b.Unit] > b.Size {
			charged[b.Unit] = min(charged[b.Unit], reserveShare*b.Size)
		}
	}
	return charged
}

// ahead returns what a request has to leave for the first requests of other processes. That is why small requests
// cannot starve a large one.
func (s *state) ahead(process string, h head) (sum cost) {
	for other, first := range s.Lines {
		if other != process && first.precedes(h) {
			sum = sum.plus(s.chargeFor(first.Cost), 1)
		}
	}
	return sum
}

// delay returns how long a request has to wait if others with the cost ahead go first, and the cause for people.
func (s *state) delay(h head, ahead cost) (seconds float64, cause string) {
	if !h.IsReplacement || s.IntervalSeconds == 0 {
		seconds = max(s.Next+ahead[requests]*s.IntervalSeconds, 0)
	}
	cause = "requests start one by one"
	if s.Pause > 0 {
		seconds = max(seconds, s.Pause+ahead[requests]*s.IntervalSeconds)
	}
	own := s.chargeFor(h.Cost)
	for name, b := range s.Buckets {
		refill := b.delay(h.Priority, own, ahead)
		if refill > seconds || (refill == seconds && refill > 0 && name < cause) {
			seconds, cause = refill, name
		}
	}
	if s.Pause > 0 {
		cause = fmt.Sprint("paused after a ", s.Status)
	}
	return seconds, cmp.Or(s.lackOfCredit(), cause)
}

// lackOfCredit returns a cause with the provider's code, or "".
func (s *state) lackOfCredit() string {
	if s.Code == "" {
		return ""
	}
	return "out of credit or quota: " + printable(s.Code)
}

// usedUp returns the seconds until the reset of the windows that have no room for a request, or 0.
func (s *state) usedUp(estimate cost) (seconds float64) {
	own := s.chargeFor(estimate)
	for _, b := range s.Buckets {
		if b.Kind == window && b.IsClosed && b.TTLSeconds > 0 && own[b.Unit] > b.Left {
			seconds = max(seconds, b.ResetAt-s.Clock)
		}
	}
	return seconds
}

// take charges a request if it may be sent now. Otherwise it notes the line of its process.
func (s *state) take(process string, h head) (isGranted bool) {
	if seconds, _ := s.delay(h, s.ahead(process, h)); seconds > 0 {
		s.setLine(process, h)
		return false
	}
	delete(s.Lines, process)
	own := s.chargeFor(h.Cost)
	s.Taken = s.Taken.plus(own, 1)
	s.Next = min(s.Next+s.IntervalSeconds, pace.MaxIntervalsAhead*s.IntervalSeconds)
	for name, b := range s.Buckets {
		if b.missing(h.Priority, own, cost{}) > 0 { // it is no longer valid, but may still be right
			s.Next = max(s.Next, pace.StartIntervalSeconds)
		}
		b.Left = max(b.Left-own[b.Unit], 0)
		s.Buckets[name] = b
	}
	return true
}

// merge adds what a process has learned without Redis. The more careful value holds.
func (s *state) merge(own state) {
	for name, b := range own.Buckets {
		if shared, found := s.Buckets[name]; !found || b.Left < shared.Left {
			b.ResetAt += s.Clock - own.Clock
			s.setBucket(name, b)
		}
	}
	lag := pace.Request{Number: s.Taken[requests] - own.Taken[requests], At: s.Clock - own.Clock}
	s.Pace.Merge(own.Pace, s.latest(), lag)
	if own.Pause > s.Pause {
		s.Pause, s.Status, s.Code = own.Pause, own.Status, own.Code
		s.Pace.BeginPause(s.latest(), s.Pause)
		s.Pace.PausesInARow = own.Pace.PausesInARow
	}
	s.setInterval()
}

// latest returns the number of the last request, and the current time.
func (s *state) latest() pace.Request { return pace.Request{Number: s.Taken[requests], At: s.Clock} }

// setInterval follows a change of the pace.
func (s *state) setInterval() {
	s.IntervalSeconds = s.Pace.Interval(s.Taken[requests])
	s.Next = min(s.Next, pace.MaxIntervalsAhead*s.IntervalSeconds)
}

// isOutdated reports whether catchUp would let requests start sooner.
func (s *state) isOutdated() bool {
	p := s.Pace
	p.Advance(s.latest().Previous(), s.latest())
	hasShorterInterval := p.Interval(s.Taken[requests]) < 0.99*s.IntervalSeconds // Redis rounds it
	return hasShorterInterval || s.hasBucket(func(b bucket) bool { return b.isOverdue(s.Clock) })
}

// catchUp learns what needs no response: that time has passed, and that requests in flight were not rejected.
// The last of them has only just been granted.
func (s *state) catchUp() {
	s.Pace.Advance(s.latest().Previous(), s.latest())
	for name, b := range s.Buckets {
		if b.isOverdue(s.Clock) {
			b = b.reopened(s.Clock)
			b.Left-- // for the request whose grant has shown that
			s.Buckets[name] = b
		}
	}
}

func (s *state) hasBucket(matches func(bucket) bool) bool {
	for _, b := range s.Buckets {
		if matches(b) {
			return true
		}
	}
	return false
}

func (s *state) setBucket(name string, b bucket) {
	if s.Buckets == nil {
		s.Buckets = make(map[string]bucket)
	}
	s.Buckets[name] = b
}

func (s *state) setLine(process string, h head) {
	if s.Lines == nil {
		s.Lines = make(map[string]head)
	}
	s.Lines[process] = h
}

// omits reports whether the line of a waiting process is behind all that the state has room for.
func (s *state) omits(process string) bool {
	_, isListed := s.Lines[process]
	return !isListed && (s.unlisted > 0 || len(s.Lines) >= maxListed)
}

// linesAheadOfUnlisted estimates the position of a line that the state omits: the middle of the overflow.
func (s *state) linesAheadOfUnlisted() float64 { return maxListed + float64(s.unlisted/2) }

// waiting returns the number of requests in the listed lines.
func (s *state) waiting() (n int) {
	for _, h := range s.Lines {
		n += h.Length
	}
	return n
}

// validRetrying returns the counts that have not expired.
func (s *state) validRetrying() map[string]retrying {
	valid := make(map[string]retrying)
	for process, r := range s.Retrying {
		if s.Clock-r.At < retryingTTLSeconds {
			valid[process] = r
		}
	}
	return valid
}

// isUsable reports whether a state from Redis can be computed with.
func (s *state) isUsable() bool {
	for _, b := range s.Buckets {
		if b.Unit < 0 || b.Unit >= units || b.Rate < 0 {
			return false
		}
	}
	return true
}

// durationOf converts seconds. It is bounded, so that no number overflows.
func durationOf(seconds float64) time.Duration {
	const year = 365 * 24 * 3600
	return time.Duration(min(seconds, year) * float64(time.Second))
}
