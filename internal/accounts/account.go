package accounts

import (
	"sync/atomic"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
)

const (
	// The first request in a line polls again when it expects room, within these bounds. The upper one is how soon it
	// learns of a correction by another process, and has to be well below lineTTLSeconds.
	minPollInterval = 2 * time.Millisecond
	maxPollInterval = 250 * time.Millisecond
	// maxUnlistedPollInterval applies instead to a process that the state omits. With jitter, it is 2 s at most.
	maxUnlistedPollInterval = 1600 * time.Millisecond
)

// account lets the requests of one process take turns at one account. It is safe for concurrent use.
type account struct {
	key          key
	replica      *replica
	line         line
	routes       routes
	probes       probes
	replacements replacements
	latency      latency
	retries      retries

	limitsParallel atomic.Bool // some response has reported a limit on parallel requests
	hasWarned      atomic.Bool // of the current lack of credit

	// Registry.mu guards these.
	users  int
	usedAt time.Time
}

// notFirst is the time after which a request polls again if others are before it. It is woken earlier.
const notFirst = time.Hour

// poll returns a grant, or else the time after which to poll again.
func (a *account) poll(t *ticket) (_ grant, pollIn time.Duration) {
	h, isFirst := a.line.head(t)
	if !isFirst {
		return grant{}, notFirst
	}
	if h.Length > 1 && a.replica.isSlow.Load() && a.hasRoomForAll(h) {
		a.line.leave(t) // if the next waited for this round trip, Redis would set the pace
	}
	h.IsReplacement = a.replica.hasInterval() && a.replacements.claim()
	isGranted, s := a.replica.take(h)
	if isGranted {
		a.line.noteGranted(t)
		if s.isOutdated() {
			a.replica.correct(correction{answer: answer{arrived: time.Now()}, isCatchUp: true})
		}
		return grant{after: s, at: time.Now(), isReplacement: h.IsReplacement && s.IntervalSeconds > 0}, 0
	}
	return grant{}, pollInterval(&s, a.replica.registry.process, h)
}

// pollInterval returns when a request that has got no grant polls again.
//
// An unlisted process polls when half of the waiting processes should have had their turn. So the fleet polls about
// twice for each grant, however large it is, and the state always has the next lines. The end of a pause or a window
// is known, so no process sleeps past it. A limit can also open unexpectedly, as at an account's first response.
// Therefore a request sleeps for about as long as it has already waited, at most.
func pollInterval(s *state, process string, h head) time.Duration {
	ahead, limit := s.ahead(process, h), maxPollInterval
	if s.omits(process) {
		ahead = cost{}.plus(ahead, s.linesAheadOfUnlisted()/maxListed)
		limit = backoff.Jitter(min(max(durationOf(h.waited()), maxPollInterval), maxUnlistedPollInterval))
	}
	seconds, _ := s.delay(h, ahead)
	return min(max(durationOf(seconds), minPollInterval), limit)
}

// hasRoomForAll reports whether nothing seems to hold back a line whose requests are like its first.
func (a *account) hasRoomForAll(h head) bool {
	s := a.replica.current()
	seconds, _ := s.delay(h, cost{}.plus(h.Cost, float64(h.Length+s.waiting())))
	return seconds == 0
}

// noteRetry shows operators a request that waits out of line. That costs a process one write a second at most.
func (a *account) noteRetry(t *ticket, returnsAt time.Time) {
	if all := a.retries.note(t, returnsAt); all.Count > 0 {
		a.replica.shareRetrying(all)
	}
}

// correct learns from a response, and returns the state after it.
func (a *account) correct(c correction) (verdict, state) {
	if c.limitsParallel {
		a.limitsParallel.Store(true)
	}
	c.limitsParallel = a.limitsParallel.Load()
	v, after := a.replica.correct(c)
	switch {
	case c.grant == nil, c.isOfOtherLimit:
	case c.isFreshSuccess():
		a.latency.note(c.arrived.Sub(c.grant.at))
		a.replacements.noteSuccess(c.grant.isReplacement)
	case c.isRejection && c.grant.isReplacement:
		a.replacements.noteRejected()
	}
	a.line.wakeFirst()
	lacksCredit := after.Code != ""
	if hadWarned := a.hasWarned.Swap(lacksCredit); lacksCredit && !hadWarned {
		a.replica.registry.log.Warn("the provider reports that an account is out of credit or quota; "+
			"its requests wait for up to Transport.MaxWait, and resume once you have paid or raised the limit",
			"op", "transport", "account", a.key.String(), "code", printable(after.Code))
	}
	return v, after
}

// Forecast is why a request waits, and for how long.
type Forecast struct {
	Account string // its name
	Cause   string // such as "output tokens"
	Until   time.Time
}

// DiffersFrom reports whether a forecast is worth reporting after an earlier one.
func (f Forecast) DiffersFrom(earlier Forecast) bool {
	tolerance := max(time.Until(earlier.Until)/2, 3*time.Second)
	return f.Account != earlier.Account || f.Cause != earlier.Cause || f.Until.Sub(earlier.Until).Abs() > tolerance
}

// forecast assumes that the lines of all processes are alike, and advance together.
func (a *account) forecast(t *ticket) Forecast {
	process := a.replica.registry.process
	s := a.replica.current()
	h, _ := a.line.head(t)
	heads := s.ahead(process, h)
	otherLines := float64(s.waiting()-s.Lines[process].Length) / float64(h.Length)
	if s.omits(process) { // the listed lines expire between two polls of such a process
		heads = cost{}.plus(s.chargeFor(h.Cost), s.linesAheadOfUnlisted())
		otherLines = maxListed - 1
	}
	ahead := heads.plus(a.line.ahead(t, &s), 1+otherLines+float64(s.unlisted))
	seconds, cause := s.delay(h, ahead)
	return Forecast{Account: a.key.String(), Cause: cause, Until: time.Now().Add(durationOf(seconds))}
}
