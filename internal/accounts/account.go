package accounts

import (
	"sync/atomic"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
)

const (
	// The first waiting request of a process polls Redis again when it expects the account to have room. The time
	// between two polls stays within these bounds. maxPollInterval decides how soon the request notices that another
	// process has updated the limits. It has to be well below lineTTLSeconds, or Redis would forget the request between
	// two polls.
	minPollInterval = 2 * time.Millisecond
	maxPollInterval = 250 * time.Millisecond
	// maxUnlistedPollInterval replaces maxPollInterval for a process that has so many waiting processes ahead of it
	// that state.Lines has no room for it (see overflow.go). With jitter, the interval is 2 s at most.
	// Such a process can therefore take up to 3 s to notice an outage of Redis.
	maxUnlistedPollInterval = 1600 * time.Millisecond
)

// account holds one process's data for one account at a provider: mainly the queue of its waiting requests, and a local
// replica of the rate limits that are stored in Redis. It is safe for concurrent use.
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

	// users counts the calls that are using the account, and usedAt is when the last call ended. The registry reads
	// both to find idle accounts. Registry.mu guards them.
	users  int
	usedAt time.Time
}

// notFirst is the poll interval of a request that is not the first in its line. The interval can be long, because the
// line wakes the request when it becomes the first.
const notFirst = time.Hour

// poll tries to get permission to send the request t, and to subtract its cost from the account's limits. It returns a
// grant and 0 if the request may be sent now, and otherwise the time after which the request should poll again.
func (a *account) poll(t *ticket) (_ grant, pollIn time.Duration) {
	h, isFirst := a.line.head(t)
	if !isFirst {
		return grant{}, notFirst
	}
	if h.Length > 1 && a.replica.isSlow.Load() && a.hasRoomForAll(h) {
		a.line.leave(t)
		// Redis is slow, and the account has room for all waiting requests. This request leaves the line early, so that
		// the next request can poll concurrently. Otherwise only one request would start for each round trip to Redis.
	}
	h.IsReplacement = a.replica.hasInterval() && a.replacements.claim()
	isGranted, s := a.replica.take(h)
	if isGranted {
		a.line.noteGranted(t)
		if s.isOutdated() {
			a.replica.correct(correction{arrived: time.Now(), isCatchUp: true})
		}
		return grant{after: s, at: time.Now(), isReplacement: h.IsReplacement && s.IntervalSeconds > 0}, 0
	}
	return grant{}, pollInterval(&s, a.replica.registry.process, h)
}

// pollInterval returns how long a request that may not be sent yet sleeps before it polls Redis again.
//
// state.Lines has room for only the maxListed processes that are next. Any other process sleeps until about half of all
// waiting processes should have had their turn. So Redis gets about two polls for each request that is sent, however
// many workers there are. No process sleeps past the end of a pause or the reset of a window, because those times are
// known.
//
// An account can also get room unexpectedly, for example when the first response reports high limits. So a process that
// is missing from state.Lines sleeps at most about as long as its request has already waited.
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
// account's waiters. At most once a second, it writes the number of such requests in this process to Redis.
func (a *account) noteRetry(t *ticket, returnsAt time.Time) {
	if all := a.retries.note(t, returnsAt); all.Count > 0 {
		a.replica.shareRetrying(all)
	}
}

// correct updates the account from a response's status and rate-limit headers, and warns if the account is out of
// credit. It returns what is known about the cause if the response is a rejection, and the updated state.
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

// forecast estimates why a request waits, and until when. Only this process's queue is known in detail, so forecast
// assumes that the queues of all other processes hold similar requests, and advance at the same speed.
func (a *account) forecast(t *ticket) Forecast {
	process := a.replica.registry.process
	s := a.replica.current()
	h, _ := a.line.head(t)
	heads := s.ahead(process, h)
	otherLines := float64(s.waiting()-s.Lines[process].Length) / float64(h.Length)
	if s.omits(process) {
		// s.Lines had no room for this process, so the process polls Redis rarely. By now, the entries that it last
		// read from s.Lines have expired. So estimate the requests ahead instead of reading them from s.Lines.
		heads = cost{}.plus(s.chargeFor(h.Cost), s.linesAheadOfUnlisted())
		otherLines = maxListed - 1
	}
	ahead := heads.plus(a.line.ahead(t, &s), 1+otherLines+float64(s.unlisted))
	seconds, cause := s.delay(h, ahead)
	return Forecast{Account: a.key.String(), Cause: cause, Until: time.Now().Add(durationOf(seconds))}
}
