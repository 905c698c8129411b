// Package querypace bounds the queries that subscribers make to a status source, however many subscribers there are.
package querypace

import (
	"context"

	"golang.org/x/time/rate"
)

// throttledPerSecond is the rate of a Queue while Temporal is at its rate limit. It is not 0, because that can last for
// hours, and subscribers still have to learn how their workflows have ended.
const throttledPerSecond = 1

// Queue admits one kind of queries. It is safe for concurrent use.
type Queue struct {
	isThrottled      func() bool
	usual, throttled *rate.Limiter
	inFlight         chan struct{}
	// first has an element while a caller of Wait is next in line. The others wait for it, and not in the limiters, which
	// would keep the reservations of callers that have left.
	first chan struct{}
}

// New returns a Queue that admits perSecond queries a second, with bursts of four times as many. A slow source lowers
// that rate, because at most perSecond queries are in flight. isThrottled reports whether Temporal is at its rate limit.
func New(perSecond int, isThrottled func() bool) *Queue {
	return &Queue{
		isThrottled: isThrottled,
		usual:       rate.NewLimiter(rate.Limit(perSecond), 4*perSecond),
		throttled:   rate.NewLimiter(throttledPerSecond, 1),
		inFlight:    make(chan struct{}, perSecond),
		first:       make(chan struct{}, 1),
	}
}

// Wait waits until a query may start, in the order of the calls. The caller calls done after the query. It fails if ctx
// ends first.
func (q *Queue) Wait(ctx context.Context) (done func(), err error) {
	select {
	case q.first <- struct{}{}:
		defer func() { <-q.first }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if err := q.limiter().Wait(ctx); err != nil {
		return nil, err
	}
	select {
	case q.inFlight <- struct{}{}:
		return q.done, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Try is Wait for a caller that does without its query rather than wait.
func (q *Queue) Try() (done func(), ok bool) {
	select {
	case q.inFlight <- struct{}{}:
	default:
		return nil, false
	}
	if !q.limiter().Allow() {
		q.done()
		return nil, false
	}
	return q.done, true
}

func (q *Queue) done() { <-q.inFlight }

func (q *Queue) limiter() *rate.Limiter {
	if q.isThrottled() {
		return q.throttled
	}
	return q.usual
}
