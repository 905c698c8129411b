package accounts

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"time"

	"github.com/compozy/temporal-redis/internal/accounts/pace"
)

// All times in a state are in seconds. A point in time is a value of state.Clock, and a duration such as Pause counts
// from the current value of Clock. So the clocks of different machines are never compared, and setting a machine's
// clock back prolongs no wait. account.lua repeats the logic of the methods advance, delay and take.

const (
	// reserveShare is the share of each bucket that stays free for wrong estimates, and for other programs that use the
	// same API key. Urgent requests may use half of this reserve.
	reserveShare = 0.1
	// maxUrgentPriority is the highest priority key that counts as urgent. Keys start at 1, which is the most urgent.
	maxUrgentPriority = 2
	// timerSlackSeconds is how late a request may start without delaying the next request. For example, with 10 ms
	// between requests, a timer that fires 4 ms late shortens the next wait to 6 ms. Without this slack, late timers
	// would lower a high request rate.
	timerSlackSeconds = 0.02
	// lineTTLSeconds is how long a waiting process stays in state.Lines after it has last polled Redis.
	lineTTLSeconds = 1.0
	// latePenaltySeconds is subtracted from the age of a request that is close to its deadline (deadline.go). The
	// penalty is longer than any wait, so such a request sorts behind all other requests of its priority.
	latePenaltySeconds = 1e7
)

// state is the data that all processes share about one account: what is left of each rate limit, whether the account is
// paused or throttled, and which processes are waiting. It is stored in Redis as JSON.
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
	// Next is the number of seconds until the next request may start, given IntervalSeconds. It can fall to
	// -timerSlackSeconds.
	Next float64 `json:"next"`

	// Lines and Retrying are keyed by the id of a process. Lines has the first waiting request of each process.
	// Retrying has the number of each process's requests that are backing off after a rejection. Redis keeps at most
	// maxListed entries in each map: in Lines the processes that are next, and in Retrying those whose backoffs end
	// last (overflow.go). The method clone does not copy the map Retrying.
	Lines    map[string]head     `json:"lines,omitempty"`
	Retrying map[string]retrying `json:"retrying,omitempty"`
	// unlisted is the number of waiting processes that Lines has no room for, according to the last reply from Redis.
	// It is not stored.
	unlisted int

	// Pace decides when the account pauses, and how fast it sends. Only Go code reads and changes Pace and the fields
	// below it. account.lua stores them unchanged.
	Pace pace.Controller `json:"pace"`
	// Status is the HTTP status of the rejection that caused the last pause.
	Status int `json:"status"`
	// Code is the provider's error code while the account is out of credit. The next accepted request clears it.
	Code string `json:"code,omitempty"`
	// MixedUntil is the value of Clock until which the account ignores rate-limit headers that name no unit. It is set
	// when such headers turn out to report different limits for different URL paths (correction.noteMixedLimits).
	MixedUntil float64 `json:"mixed_until,omitempty"`
	// IsDenied means that the last response has denied the credential, as a 401 does.
	IsDenied bool `json:"is_denied,omitempty"`
	// StalledAt is the time of the first rejection since the last accepted request, or 0 if there was no rejection.
	StalledAt float64 `json:"stalled_at,omitempty"`
}

// head holds the priority, age and cost of the first waiting request of one process. Redis compares these values across
// processes to decide which process may send next.
type head struct {
	// Priority is the activity's priority key, where 1 goes first.
	Priority int `json:"priority"`
	// Age is the number of seconds since the request arrived. If the request is close to its deadline,
	// latePenaltySeconds is subtracted, so that other processes go first.
	Age  float64 `json:"age"`
	Cost cost    `json:"cost"`
	// Length is the number of the process's requests that wait for this account, including this request.
	Length int     `json:"length"`
	TTL    float64 `json:"ttl"`
	// IsReplacement means that the request need not wait for the minimum time between requests (state.IntervalSeconds),
	// because another request has just succeeded (replacements.go).
	IsReplacement bool `json:"is_successor,omitempty"`
}

func (h head) precedes(other head) bool {
	if h.Priority != other.Priority {
		return h.Priority < other.Priority
	}
	return h.Age > other.Age
}

// waited returns the number of seconds since the request arrived. Unlike Age, the result is never lowered by
// latePenaltySeconds.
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

// clone returns a copy of s whose maps Buckets and Lines can be changed without affecting s.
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

// chargeFor returns how much to subtract from the buckets for a request with this estimated cost. Normally that is the
// estimate itself, but an estimate that exceeds a whole bucket is reduced to a tenth of the bucket. Such an estimate is
// either wrong, as for a cached prompt, or the provider will reject the request. Waiting would help in neither case.
func (s *state) chargeFor(estimate cost) cost {
	charged := estimate
	for _, b := range s.Buckets {
		if estimate[b.Unit] > b.Size {
			charged[b.Unit] = min(charged[b.Unit], reserveShare*b.Size)
		}
	}
	return charged
}

// ahead returns the total cost of the requests in s.Lines that belong to other processes and go before the request h. h
// may be sent only if it leaves enough for those requests, so a stream of small requests cannot starve a large one.
func (s *state) ahead(process string, h head) (sum cost) {
	for other, first := range s.Lines {
		if other != process && first.precedes(h) {
			sum = sum.plus(s.chargeFor(first.Cost), 1)
		}
	}
	return sum
}

// delay returns how many seconds the request h has to wait. ahead is the total cost of the requests that go before h.
// delay also returns the cause of the wait, as a text for people.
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

// usedUp returns the seconds until a used-up fixed window resets, if that window blocks a request with this estimated
// cost. If several windows block the request, the latest reset counts. If none does, the result is 0.
func (s *state) usedUp(estimate cost) (seconds float64) {
	own := s.chargeFor(estimate)
	for _, b := range s.Buckets {
		if b.Kind == window && b.IsClosed && b.TTLSeconds > 0 && own[b.Unit] > b.Left {
			seconds = max(seconds, b.ResetAt-s.Clock)
		}
	}
	return seconds
}

// take subtracts the cost of the request h from the buckets, if the request may be sent now. Otherwise take records the
// request in s.Lines, so that other processes leave room for it.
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
			// The bucket is too empty for the request, but has expired and no longer blocks requests. The provider's
			// limit may still be used up, so make the next request wait for at least 0.2 s.
			s.Next = max(s.Next, pace.StartIntervalSeconds)
		}
		b.Left = max(b.Left-own[b.Unit], 0)
		s.Buckets[name] = b
	}
	return true
}

// merge combines s, which comes from Redis, with own, the in-memory state that a process has used while Redis was
// unavailable. Where the two states differ, the emptier bucket and the longer pause win.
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

// latest returns the sequence number of the account's most recent request, together with the current time.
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

// catchUp makes the changes that are due because time has passed, for when no response arrives to trigger them. It
// refills the fixed windows whose resets are overdue. It also counts the requests in flight as accepted, which may
// raise the request rate. The most recent request is not counted, because it has had no time to be rejected.
func (s *state) catchUp() {
	s.Pace.Advance(s.latest().Previous(), s.latest())
	for name, b := range s.Buckets {
		if b.isOverdue(s.Clock) {
			b = b.reopened(s.Clock)
			b.Left-- // The request that triggered catchUp counts against the new window.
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
// processes in Lines, plus half of the waiting processes that did not fit into Lines.
func (s *state) linesAheadOfUnlisted() float64 { return maxListed + float64(s.unlisted/2) }

// waiting returns the total number of waiting requests of the processes in s.Lines.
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
