package accounts

import (
	"sync/atomic"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
)

const (
	// The first request in a line polls again when it expects the account to have room, but within these bounds.
	// maxPollInterval decides how soon the request learns of a correction by another process. It has to be well below
	// lineTTLSeconds, or the line would expire between two polls.
	minPollInterval = 2 * time.Millisecond
	maxPollInterval = 250 * time.Millisecond
	// maxUnlistedPollInterval replaces maxPollInterval for a process that is too far back to be listed in the shared
	// state (see overflow.go). With jitter, the interval is 2 s at most.
	maxUnlistedPollInterval = 1600 * time.Millisecond
)

// account is what one process keeps for one account at a provider: the line of its waiting requests, and a replica of
// the account's limits. It is safe for concurrent use.
type account struct {
	key          key
	replica      *replica
	line         line
	routes       routes
	probes       probes
	replacements replacements
	latency      latency
	retries      retries

	// limitsParallel is set once any response has reported a limit on parallel requests.
	limitsParallel atomic.Bool
	// hasLoggedNoCredit is set while the account lacks credit, so that the warning is logged only once.
	hasLoggedNoCredit atomic.Bool

	// Registry.mu guards users and usedAt, with which the registry finds idle accounts.
	users  int
	usedAt time.Time
}

// notFirst is the poll interval of a request that is not the first in its line. The interval can be long, because the
// line wakes the request when it becomes the first.
const notFirst = time.Hour

// poll tries to charge a request to the account. It returns a grant and 0 if the request may be sent now, and otherwise
// the time after which the request should poll again.
func (a *account) poll(t *ticket) (_ grant, pollIn time.Duration) {
	h, isFirst := a.line.head(t)
	if !isFirst {
		return grant{}, notFirst
	}
	if h.Length > 1 && a.replica.isSlow.Load() && a.hasRoomForAll(h) {
		a.line.leave(t)
		// Redis is slow, and the account has room for the whole line. Let the next request poll concurrently, or
		// the line would advance by only one request for each round trip.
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

// pollInterval returns how long a request that got no grant sleeps before it polls again.
//
// A process that is too far back to be listed in the state polls when half of the waiting processes should have had
// their turn. So the fleet polls about twice for each grant, however large the fleet is, and the state always lists the
// processes that are next. The end of a pause or a window is known, so no process sleeps past that end.
//
// An account can also get room unexpectedly, as at its first response. Therefore the request of an unlisted process
// sleeps at most about as long as it has already waited.
func pollInterval(s *state, process string, h head) time.Duration {
	ahead, limit := s.ahead(process, h), maxPollInterval
	if s.omits(process) {
		ahead = cost{}.plus(ahead, s.linesAheadOfUnlisted()/maxListed)
		limit = backoff.Jitter(min(max(durationOf(h.waited()), maxPollInterval), maxUnlistedPollInterval))
	}
	seconds, _ := s.delay(h, ahead)
	return min(max(durationOf(seconds), minPollInterval), limit)
}

// hasRoomForAll reports whether the account seems to have room for all waiting requests right now. It assumes that each
// request costs as much as h, the first request of this process.
func (a *account) hasRoomForAll(h head) bool {
	s := a.replica.current()
	seconds, _ := s.delay(h, cost{}.plus(h.Cost, float64(h.Length+s.waiting())))
	return seconds == 0
}

// noteRetry records that a rejected request backs off until returnsAt, so that operators see the request among the
// account's waiters. A process writes that count to Redis at most once a second.
func (a *account) noteRetry(t *ticket, returnsAt time.Time) {
	if all := a.retries.note(t, returnsAt); all.Count > 0 {
		a.replica.shareRetrying(all)
	}
}

// correct updates the account with what a response has shown, and warns if the account is out of credit. It returns the
// verdict about a rejection, and the updated state.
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
	if hadLogged := a.hasLoggedNoCredit.Swap(lacksCredit); lacksCredit && !hadLogged {
		a.replica.registry.log.Warn("the provider reports that an account is out of credit or quota; "+
			"its requests wait for up to Transport.MaxWait, and resume once you have paid or raised the limit",
			"op", "transport", "account", a.key.String(), "code", printable(after.Code))
	}
	return v, after
}

// Forecast says why a request waits, and until when it is expected to wait.
type Forecast struct {
	Account string // Account is the name of the account that the request waits for.
	Cause   string // Cause is a text for people, such as "output tokens".
	Until   time.Time
}

// DiffersFrom reports whether f differs enough from an earlier forecast to be worth reporting.
func (f Forecast) DiffersFrom(earlier Forecast) bool {
	tolerance := max(time.Until(earlier.Until)/2, 3*time.Second)
	return f.Account != earlier.Account || f.Cause != earlier.Cause || f.Until.Sub(earlier.Until).Abs() > tolerance
}

// forecast estimates why a request waits, and until when. It assumes that the lines of all processes are similar to the
// line of this process, and advance at the same speed.
func (a *account) forecast(t *ticket) Forecast {
	process := a.replica.registry.process
	s := a.replica.current()
	h, _ := a.line.head(t)
	heads := s.ahead(process, h)
	otherLines := float64(s.waiting()-s.Lines[process].Length) / float64(h.Length)
	if s.omits(process) {
		// This process is not listed in the state, and polls so rarely that the other processes' entries in its copy
		// have expired. So estimate those entries instead of reading them.
		heads = cost{}.plus(s.chargeFor(h.Cost), s.linesAheadOfUnlisted())
		otherLines = maxListed - 1
	}
	ahead := heads.plus(a.line.ahead(t, &s), 1+otherLines+float64(s.unlisted))
	seconds, cause := s.delay(h, ahead)
	return Forecast{Account: a.key.String(), Cause: cause, Until: time.Now().Add(durationOf(seconds))}
}
