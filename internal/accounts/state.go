package accounts

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"time"

	"github.com/compozy/temporal-redis/internal/accounts/pace"
)

// All times in a state are seconds. A duration counts from the moment that the state describes, and a point in time is
// a value of the state's own Clock. So the clocks of different machines are never compared, and a clock that is set
// back prolongs no wait. account.lua repeats the logic of the methods advance, delay and take.

const (
	// reserveShare is the share of each bucket that stays free for wrong estimates, and for other programs that use the
	// same API key. Urgent requests may use half of this reserve.
	reserveShare = 0.1
	// maxUrgentPriority is the highest priority key that counts as urgent. Keys start at 1, which is the most urgent.
	maxUrgentPriority = 2
	// timerSlackSeconds is how late a request may start without delaying the next request. Without this slack, the
	// imprecision of timers would lower a high request rate.
	timerSlackSeconds = 0.02
	// lineTTLSeconds is how long the state lists a waiting process after the last poll of that process.
	lineTTLSeconds = 1.0
	// latePenaltySeconds is subtracted from the age of a request that is close to its deadline (deadline.go). The
	// penalty is longer than any wait, so such a request sorts behind all other requests of its priority.
	latePenaltySeconds = 1e7
)

// state is what all processes share about one account: a copy of its limits, its pause and pace, and its waiters. It is
// stored in Redis as JSON.
type state struct {
	Host  string `json:"host"`
	Model string `json:"model"`
	Limit string `json:"limit"`
	// Epoch is a random number that changes whenever Redis starts a new state for the account. It is 0 in a state that
	// does not come from Redis.
	Epoch uint32 `json:"epoch"`
	// Version counts how often the state was replaced in Redis. A compare-and-swap fails if Version has changed.
	Version int `json:"version"`
	// Clock is the age of the state in seconds. All points in time in the state are values of this clock.
	Clock float64 `json:"clock"`

	// Buckets has the account's limits by their names, such as "input tokens".
	Buckets map[string]bucket `json:"buckets,omitempty"`
	// Taken is the total cost of all requests that were granted so far.
	Taken cost `json:"taken"`

	// Pause is the number of seconds until the account's pause ends, or 0.
	Pause float64 `json:"pause"`
	// IntervalSeconds is the minimum time between the starts of two requests.
	IntervalSeconds float64 `json:"gap"`
	// Next is the number of seconds until the interval allows the next request. It can fall to -timerSlackSeconds.
	Next float64 `json:"next"`

	// Lines and Retrying are keyed by the id of a process, and have at most maxListed entries each (overflow.go). Lines
	// has the first waiting request of each process whose turn comes soonest. Retrying counts the requests that back
	// off, in the processes whose backoffs end last. Clones of a state share the map Retrying.
	Lines    map[string]head     `json:"lines,omitempty"`
	Retrying map[string]retrying `json:"retrying,omitempty"`
	// unlisted is the number of waiting processes that Lines has no room for, according to the last reply from Redis.
	// It is not stored.
	unlisted int

	// Only Go code reads and changes the fields from here on. account.lua stores them unchanged.
	Pace pace.Controller `json:"pace"`
	// Status is the HTTP status of the rejection that caused the last pause.
	Status int `json:"status"`
	// Code is the provider's error code while the account is out of credit. The next accepted request clears it.
	Code string `json:"code,omitempty"`
	// MixedUntil is the time until which limits without a unit are ignored, because the API's paths have different
	// limits (correction.noteMixedLimits).
	MixedUntil float64 `json:"mixed_until,omitempty"`
	// IsDenied means that the last response has denied the credential, as a 401 does.
	IsDenied bool `json:"is_denied,omitempty"`
	// StalledAt is the time of the first rejection since the last accepted request, or 0 if there was no rejection.
	StalledAt float64 `json:"stalled_at,omitempty"`
}

// head describes the first waiting request of one process. Processes compare their heads to decide whose turn it is.
type head struct {
	// Priority is the activity's priority key, where 1 goes first.
	Priority int `json:"priority"`
	// Age is the number of seconds since the request arrived. If the request is close to its deadline,
	// latePenaltySeconds is subtracted, so that other processes go first.
	Age  float64 `json:"age"`
	Cost cost    `json:"cost"`
	// Length is the number of requests that wait in the process's line.
	Length int     `json:"length"`
	TTL    float64 `json:"ttl"`
	// IsReplacement means that the request may skip the interval between requests, because another request has just
	// succeeded (replacements.go).
	IsReplacement bool `json:"is_successor,omitempty"`
}

func (h head) precedes(other head) bool {
	if h.Priority != other.Priority {
		return h.Priority < other.Priority
	}
	return h.Age > other.Age
}

// waited returns the number of seconds since the request arrived, without the penalty that Age may include.
func (h head) waited() float64 {
	if h.Age < 0 {
		return h.Age + latePenaltySeconds
	}
	return h.Age
}

func newState(k key) state {
	return state{Host: k.host, Model: k.model, Limit: k.limit, IntervalSeconds: pace.StartIntervalSeconds}
}

// newStoredState returns the state with which an account starts in Redis. It has a new, random Epoch.
func newStoredState(k key) state {
	s := newState(k)
	s.Epoch = rand.Uint32() | 1
	return s
}

// clone returns a copy of s whose buckets and lines can be changed without affecting s.
func (s *state) clone() state {
	c := *s
	c.Buckets, c.Lines = maps.Clone(s.Buckets), maps.Clone(s.Lines)
	return c
}

// advance moves the state forward by the duration d: buckets refill, pauses run down, and processes that have stopped
// polling are removed.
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

// chargeFor returns what a request with this estimated cost is charged. An estimate that exceeds a whole bucket is
// reduced to a small share of the bucket. Such an estimate is either wrong, as for a cached prompt, or the provider
// will reject the request. Waiting would help in neither case.
func (s *state) chargeFor(estimate cost) cost {
	charged := estimate
	for _, b := range s.Buckets {
		if estimate[b.Unit] > b.Size {
			charged[b.Unit] = min(charged[b.Unit], reserveShare*b.Size)
		}
	}
	return charged
}

// ahead returns the total cost of the other processes' first requests that go before h. The request h has to leave room
// for them, which is why small requests cannot starve a large one.
func (s *state) ahead(process string, h head) (sum cost) {
	for other, first := range s.Lines {
		if other != process && first.precedes(h) {
			sum = sum.plus(s.chargeFor(first.Cost), 1)
		}
	}
	return sum
}

// delay returns how many seconds the request h has to wait, if requests that cost ahead go first. It also returns the
// cause of the wait, as a text for people.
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

// lackOfCredit returns the cause of a wait, with the provider's error code, if the account is out of credit. Otherwise
// it returns "".
func (s *state) lackOfCredit() string {
	if s.Code == "" {
		return ""
	}
	return "out of credit or quota: " + printable(s.Code)
}

// usedUp returns the seconds until the last reset of the fixed windows that have no room for a request with this
// estimated cost. It returns 0 if there is no such window.
func (s *state) usedUp(estimate cost) (seconds float64) {
	own := s.chargeFor(estimate)
	for _, b := range s.Buckets {
		if b.Kind == window && b.IsClosed && b.TTLSeconds > 0 && own[b.Unit] > b.Left {
			seconds = max(seconds, b.ResetAt-s.Clock)
		}
	}
	return seconds
}

// take charges the request h to the account, if the request may be sent now. Otherwise take lists the request as the
// first waiter of its process.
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
		if b.missing(h.Priority, own, cost{}) > 0 {
			// The bucket lacks room, and has let the request pass only because its TTL is over. The provider's limit
			// may still be used up, so requests start one by one.
			s.Next = max(s.Next, pace.StartIntervalSeconds)
		}
		b.Left = max(b.Left-own[b.Unit], 0)
		s.Buckets[name] = b
	}
	return true
}

// merge adds to s what a process has learned in its own copy while Redis was unavailable. Where the two states differ,
// the emptier bucket and the longer pause win.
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

// latest returns the number of the account's most recent request, together with the current time.
func (s *state) latest() pace.Request { return pace.Request{Number: s.Taken[requests], At: s.Clock} }

// setInterval recomputes the interval between requests. Call it after each change of s.Pace.
func (s *state) setInterval() {
	s.IntervalSeconds = s.Pace.Interval(s.Taken[requests])
	s.Next = min(s.Next, pace.MaxIntervalsAhead*s.IntervalSeconds)
}

// isOutdated reports whether a call of catchUp would let requests start sooner, by shortening the interval or by
// reopening a window.
func (s *state) isOutdated() bool {
	p := s.Pace
	p.Advance(s.latest().Previous(), s.latest())
	// The factor ignores tiny differences, which arise because Redis rounds the stored interval.
	hasShorterInterval := p.Interval(s.Taken[requests]) < 0.99*s.IntervalSeconds
	return hasShorterInterval || s.hasBucket(func(b bucket) bool { return b.isOverdue(s.Clock) })
}

// catchUp updates the state without a response. It reopens the windows whose resets are overdue, and counts the
// requests in flight as accepted, since they were not rejected so far. The most recent request is left out, because it
// has only just been granted.
func (s *state) catchUp() {
	s.Pace.Advance(s.latest().Previous(), s.latest())
	for name, b := range s.Buckets {
		if b.isOverdue(s.Clock) {
			b = b.reopened(s.Clock)
			b.Left-- // Charge the request that was just granted to the reopened window.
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

// omits reports whether a waiting process is missing from Lines because Lines is full of processes that go first.
func (s *state) omits(process string) bool {
	_, isListed := s.Lines[process]
	return !isListed && (s.unlisted > 0 || len(s.Lines) >= maxListed)
}

// linesAheadOfUnlisted estimates how many processes go before a process that Lines has no room for. The estimate is all
// listed processes, plus half of the unlisted ones.
func (s *state) linesAheadOfUnlisted() float64 { return maxListed + float64(s.unlisted/2) }

// waiting returns the number of waiting requests in the processes that the state lists.
func (s *state) waiting() (n int) {
	for _, h := range s.Lines {
		n += h.Length
	}
	return n
}

// validRetrying returns the entries of Retrying that have not expired.
func (s *state) validRetrying() map[string]retrying {
	valid := make(map[string]retrying)
	for process, r := range s.Retrying {
		if s.Clock-r.At < retryingTTLSeconds {
			valid[process] = r
		}
	}
	return valid
}

// isUsable reports whether a state that was read from Redis is safe to compute with. A damaged state could have an
// unknown unit, which would be an index out of range, or a negative rate.
func (s *state) isUsable() bool {
	for _, b := range s.Buckets {
		if b.Unit < 0 || b.Unit >= units || b.Rate < 0 {
			return false
		}
	}
	return true
}

// durationOf converts seconds to a Duration. The result is at most a year, so that it cannot overflow.
func durationOf(seconds float64) time.Duration {
	const year = 365 * 24 * 3600
	return time.Duration(min(seconds, year) * float64(time.Second))
}
