package pace

import (
	"math"
	"strings"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
)

const (
	// StartIntervalSeconds is the time between the requests of a new account, and between the requests after a pause,
	// until a request is accepted. It is about the time in which a rejection comes back, so an account without room
	// gets few requests.
	StartIntervalSeconds = 0.2
	// warmUpRequests controls how fast an account speeds up while it waits for its first success. The time between
	// requests starts at StartIntervalSeconds, and is halved after every warmUpRequests requests without a rejection.
	// Otherwise calls that take a minute would start at only 5 a second for that whole minute.
	warmUpRequests = 20
	// MaxIntervalsAhead caps the wait of the next request, as a multiple of the time between requests. Package accounts
	// lets a request start early after a success, and each early start delays the next regular request by one interval.
	// Without the cap, that delay could grow without end.
	MaxIntervalsAhead = 3

	// RejectionsToPause is the number of rejections in a row that pause the account. If a third of all requests fail
	// at random, ten in a row have a chance of 1 in 59,000.
	RejectionsToPause = 10
	// longWaitsToPause is the number of rejections in a row that pause the account if each has a Retry-After of over a
	// second. It is lower than RejectionsToPause, because some APIs ban clients that keep sending.
	longWaitsToPause = 3
	// maxOutcomes is the number of recent requests whose outcomes are kept. That is enough to estimate how often
	// requests fail at random. It is not higher, because each outcome adds a byte to the state in Redis.
	maxOutcomes = 64

	// minPause is the length of the first pause, and each further pause in a row is twice as long. The first pause is
	// short, because a fast API rejects ten requests in a row at every burst.
	minPause = 100 * time.Millisecond
	// MaxPause is the longest pause without a Retry-After. It bounds how long the end of an outage can go unnoticed.
	MaxPause = 10 * time.Second
)

// Outcome says whether a request was rejected, as one character in Controller.Outcomes. The values are stored in Redis,
// so they must not change.
type Outcome = byte

// These are the outcomes that a request can have.
const (
	notRejected          Outcome = '.' // The request was accepted, or is still in flight.
	Rejected             Outcome = 'x'
	RejectedWithLongWait Outcome = 'w' // The request's first rejection had a Retry-After of over a second.
	Ignored              Outcome = '-' // The request has failed in a way that is no reason for a pause.
)

// Request identifies a request that was allowed to start, by its sequence number and its start time.
type Request struct {
	Number float64 // Number is 1 for the account's first request, 2 for the second, and so on.
	At     float64 // At is when the request was allowed to start, in seconds since the account's state was created.
}

// Previous returns the request that started just before r. Its start time is not known, so the result has the time of
// r.
func (r Request) Previous() Request { return Request{r.Number - 1, r.At} }

// Controller decides when an account has to pause, and how far apart its requests start. The zero value is ready to use
// for a new account. A Controller is stored as JSON, and is not safe for concurrent use.
type Controller struct {
	throttle
	// IsOpen means that requests no longer have to start StartIntervalSeconds apart, usually because a request was
	// accepted since the last pause.
	IsOpen bool `json:"is_open"`

	Pauses       int     `json:"pauses"`       // Pauses counts all pauses of the account.
	PausesInARow int     `json:"in_a_row"`     // PausesInARow counts the pauses with only failures between them.
	PausedAfter  float64 `json:"paused_after"` // PausedAfter is the number of the last request before the last pause.
	ResumesAt    float64 `json:"resumes_at"`   // ResumesAt is the end of the last pause, on the account's clock.

	// Outcomes has one Outcome for each recent request, up to the request with the number Last. When a series of
	// rejections causes a pause, the series is removed from Outcomes.
	Outcomes string  `json:"marks"`
	Last     float64 `json:"last"`
}

// Interval returns the minimum time between two requests. granted is the number of requests that the account has
// granted so far.
func (c *Controller) Interval(granted float64) (seconds float64) {
	if c.Rate > 0 {
		seconds = 1 / c.allowedRate()
	}
	if c.IsOpen {
		return seconds
	}
	const (
		stepRequests = 5 // The interval shrinks only every five requests, because each change is a write to Redis.
		maxHalvings  = 8 // After eight halvings, the interval is below a millisecond.
	)
	inFlight := stepRequests * math.Floor(max(granted-c.Last, 0)/stepRequests)
	return max(seconds, StartIntervalSeconds*math.Exp2(-min(inFlight/warmUpRequests, maxHalvings)))
}

// Accept records a response that is neither a rejection nor a server error. isSincePause means that the response's
// request was granted after the last pause began. Only such a response shows that the account works again.
func (c *Controller) Accept(isSincePause bool) {
	if isSincePause {
		c.IsOpen, c.PausesInARow = true, 0
	}
}

// Fail records a request that was not accepted, and reports whether the account has to pause.
func (c *Controller) Fail(r Request, o Outcome) (mustPause bool) {
	if r.Number <= c.PausedAfter {
		return false
	}
	c.setOutcome(r.Number, o)
	_, failures := c.splitOutcomes()
	hasCallInFlight := float64(len(failures)) < min(c.Last-c.PausedAfter, maxOutcomes)
	wasIdle := r.Number == c.PausedAfter+1 && r.At > c.ResumesAt+evidenceTTLSeconds
	if hasCallInFlight || wasIdle {
		c.PausesInARow = 0
	}
	if hasCallInFlight && c.Rate > 0 {
		// Some request since the last pause has not failed, and may still be running. Count it as a success, and stop
		// spacing requests StartIntervalSeconds apart. Otherwise an account with slow calls and random failures would
		// stay that slow until a call completes.
		c.IsOpen = true
	}
	return o != Ignored && c.areAllRejected()
}

// NextPause returns how long the next pause lasts if the rejection has no Retry-After.
func (c *Controller) NextPause() time.Duration {
	doublings := min(c.PausesInARow, 16) // Without this bound, the shift below would eventually overflow.
	return backoff.Jitter(min(minPause<<max(doublings, 0), MaxPause))
}

// BeginPause records a pause that starts after the account's latest request.
func (c *Controller) BeginPause(latest Request, seconds float64) {
	c.Pauses++
	c.PausesInARow++
	c.IsOpen = false
	c.Last, c.PausedAfter = latest.Number, latest.Number
	c.Outcomes, _ = c.splitOutcomes()
	c.ResumesAt = latest.At + seconds
	c.pauseUntil(latest, c.ResumesAt)
}

// Merge combines c, which comes from Redis, with own, which a process has used while Redis was unavailable. lag has the
// offsets that convert the request numbers and times of own to the numbers and times of c.
//
// The request counts of c are always discarded. They include requests whose responses arrived while Redis was
// unavailable. Their rejections were never recorded in c, so those requests would wrongly count as accepted.
func (c *Controller) Merge(own Controller, latest, lag Request) {
	c.IsOpen = c.IsOpen || (own.IsOpen && own.Pauses >= c.Pauses)
	if knowsLess := own.RejectedAt == 0 || own.RejectedAt+lag.At < c.RejectedAt-minRoundSeconds; knowsLess {
		c.Round = roundAfter(latest)
		c.Outcomes, c.Last = "", latest.Number
		return
	}
	own.IsOpen, own.Pauses = c.IsOpen, c.Pauses
	own.Last += lag.Number
	own.BusyAfter += lag.Number
	own.PausedAfter += lag.Number
	own.Round.After += lag.Number
	own.Round.Began += lag.At
	own.ResumesAt += lag.At
	own.SlowedAt += lag.At
	own.BusyAt += lag.At
	own.RejectedAt += lag.At
	*c = own
}

func (c *Controller) setOutcome(number float64, o Outcome) {
	added := int(min(max(number-c.Last, 0), maxOutcomes))
	outcomes := []byte(c.Outcomes + strings.Repeat(string(notRejected), added))
	c.Last = max(c.Last, number)
	if i := len(outcomes) - 1 - int(c.Last-number); i >= 0 {
		outcomes[i] = o
	}
	c.Outcomes = string(outcomes[max(len(outcomes)-maxOutcomes, 0):])
}

// areAllRejected reports whether so many requests in a row were rejected that sporadic errors do not explain the
// series. The more rejections there were between earlier successes, the longer the series has to be.
func (c *Controller) areAllRejected() bool {
	earlier, failures := c.splitOutcomes()
	sporadic := rejectionsIn(earlier)
	if c.PausesInARow > 0 {
		// The account has paused, and has had no success since. If the API was reliable before, few rejections are
		// needed to show that the outage continues. For example, after 30 successes and no rejection, the first
		// rejection pauses the account again. After only 2 successes, the third rejection does.
		const maxTolerated = 2
		perSuccess := (sporadic + RejectionsToPause) / (strings.Count(earlier, string(notRejected)) + 1)
		return rejectionsIn(failures) > max(sporadic/3, min(perSuccess, maxTolerated))
	}
	longWaits := strings.Count(failures, string(RejectedWithLongWait))
	return rejectionsIn(failures) >= max(RejectionsToPause, sporadic) || longWaits >= longWaitsToPause+sporadic
}

// splitOutcomes splits Outcomes in two. failures is the unbroken series of failed requests at the end, and earlier is
// everything before that series.
func (c *Controller) splitOutcomes() (earlier, failures string) {
	start := strings.LastIndexByte(c.Outcomes, notRejected) + 1
	return c.Outcomes[:start], c.Outcomes[start:]
}

func rejectionsIn(outcomes string) int {
	return strings.Count(outcomes, string(Rejected)) + strings.Count(outcomes, string(RejectedWithLongWait))
}
