package accounts

import (
	"net/http"
	"slices"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
)

const (
	// A rejection that names no time pauses the account for firstPause, and each further one for twice as long.
	firstPause   = time.Second
	longestPause = 10 * time.Second

	// Without buckets, the gap between requests grows with each rejection and shrinks with each other response. The
	// two factors balance when one request in fifteen is rejected.
	slowDown    = 2.0
	speedUp     = 0.95
	shortestGap = 0.01 // seconds; a shorter one is dropped
	longestGap  = 15.0

	// longestReset is the most seconds that a bucket for a minute needs to refill, with room for rounding.
	longestReset = 65.0
)

// grant is the permission to send a request.
type grant struct {
	after state     // the account, just after the request was charged
	cost  cost      // its estimate
	at    time.Time // on this machine's clock
}

// correction is what one response says about its account.
type correction struct {
	grant
	status  int
	gauges  []gauge
	pause   time.Duration // of a rejection; 0 if it names no time that is worth waiting for
	maxWait time.Duration // nothing in it holds requests back for longer
	latency time.Duration // since the grant
}

// newCorrection reads a response that has just arrived.
func newCorrection(g grant, response *http.Response, maxWait time.Duration) correction {
	h := readHeaders(response.Header, time.Now())
	c := correction{grant: g, status: response.StatusCode, gauges: h.gauges(), maxWait: maxWait, latency: time.Since(g.at)}
	if c.isRejection() {
		c.pause = h.retryAfter()
	}
	return c
}

// rejections are the statuses after which a request is sent again. 529 is Anthropic's "overloaded".
var rejections = []int{http.StatusTooManyRequests, http.StatusServiceUnavailable, 529}

func (c correction) isRejection() bool { return slices.Contains(rejections, c.status) }

// apply corrects the copy of an account.
func (c correction) apply(s *state) {
	for name, b := range s.Buckets {
		if b.Valid == 0 && !c.reports(name) {
			delete(s.Buckets, name)
		}
	}
	for _, g := range c.gauges {
		b := c.resize(s.Buckets[g.name], g)
		b.Left = c.level(b, g, s.Taken)
		b.Valid = c.maxWait.Seconds()
		s.setBucket(g.name, b)
	}
	if c.isRejection() {
		c.slowDown(s)
	} else {
		c.speedUp(s)
	}
}

func (c correction) reports(name string) bool {
	return slices.ContainsFunc(c.gauges, func(g gauge) bool { return g.name == name })
}

// resize returns the bucket with the size and the rate that a gauge implies.
func (c correction) resize(b bucket, g gauge) bucket {
	limit := g.limit
	if limit == 0 { // Azure may report only what remains
		limit = max(b.Limit, g.remaining+c.cost[g.unit])
	}
	if limit != b.Limit {
		b.Size = 0
	}
	b.Unit, b.Limit, b.Rate = g.unit, limit, limit/60

	size := limit
	switch {
	case g.reset > longestReset && g.remaining < limit: // the limit is for longer than a minute, such as a day
		b.Rate = min(b.Rate, (limit-g.remaining)/g.reset)
	case g.hasReset: // the limit may be enforced over seconds
		size = g.remaining + b.Rate*g.reset
	}
	b.Size = min(max(b.Size, size, 1), limit) // both headers are rounded, so it keeps the largest
	return b
}

// level returns what is left in a bucket now. A gauge may show the moment of the request or that of the response, and
// the lower result holds.
func (c correction) level(b bucket, g gauge, taken cost) float64 {
	takenSince := max(taken[g.unit]-c.after.Taken[g.unit], 0)
	if copied, found := c.after.Buckets[g.name]; found {
		// If the provider has counted less than the copy had, the estimates are too high, as for cached prompts.
		counted, estimated := max(b.Size-g.remaining, 0), max(b.Size-copied.Left, 0)
		takenSince *= min((counted+b.reserve())/(estimated+b.reserve()), 1)
	}
	ifOfRequest := g.remaining + b.Rate*c.latency.Seconds() - takenSince
	return max(min(ifOfRequest, g.remaining, b.Size), 0)
}

// slowDown pauses the account. Requests that were in flight when a pause began do not count as further rejections.
func (c correction) slowDown(s *state) {
	if isNews := c.after.Pauses == s.Pauses; isNews {
		if len(s.Buckets) == 0 && s.InARow == 0 { // further ones in a row are no sign of a wrong pace
			s.Gap = min(s.Gap*slowDown, longestGap)
		}
		s.Pauses++
		s.InARow++
	}
	pause := c.pause
	if pause == 0 || pause > c.maxWait {
		doublings := min(max(s.InARow-1, 0), 8)
		pause = backoff.Jitter(min(firstPause<<doublings, longestPause))
	}
	s.Pause = max(s.Pause, min(pause, c.maxWait).Seconds())
	s.Gap = max(s.Gap, stagger)
	s.Status = c.status
}

// speedUp shortens the gap between requests, unless this one was sent before the last pause.
func (c correction) speedUp(s *state) {
	s.InARow = 0
	if c.after.Pauses != s.Pauses {
		return
	}
	s.Gap *= speedUp
	if len(s.Buckets) > 0 || s.Pauses == 0 || s.Gap < shortestGap {
		s.Gap = 0
	}
	s.Next = min(s.Next, s.Gap)
}
