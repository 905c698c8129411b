package accounts

import (
	"slices"
	"sync"
	"time"
)

// turnsPerFailedRetry is how many other requests have to be sent before the next retry, after a retry was rejected
// again. So calls that are always rejected make up about a third of the requests sent. The number does not accumulate
// over several rejected retries. If it did, the longest wait at a used-up limit would more than double.
const turnsPerFailedRetry = 2

// ticket represents one request in the queue of requests that wait for an account (see line). Its priority and arrival
// time decide its position. A rejected request keeps its ticket, and so its position, when it is retried.
type ticket struct {
	priority int
	arrived  time.Time
	cost     cost
	wake     chan struct{} // wake gets an element when the request should check whether it is the first in line.

	// The line's mutex guards the fields below. Only the ticket's own request writes isRetry and isLate, so that
	// request may also read them without the mutex.
	isInLine bool
	isRetry  bool // The request's last rejection has delayed only this request, and has not paused the account.
	isLate   bool // The request is close to its deadline, and has moved back in line (deadline.go).
	ahead    cost // ahead caches the total cost of the requests before this one (see line.ahead).
}

func (t *ticket) compare(other *ticket) int {
	switch {
	case t.priority != other.priority:
		return t.priority - other.priority
	case t.isLate && other.isLate: // If both are short of time, the younger request is more likely to finish.
		return other.arrived.Compare(t.arrived)
	case t.isLate:
		return 1
	case other.isLate:
		return -1
	}
	return t.arrived.Compare(other.arrived)
}

// line is the queue of this process's requests that wait for one account, sorted by priority and then by age. Only the
// first request polls Redis for permission to be sent. A line is safe for concurrent use.
type line struct {
	mu        sync.Mutex
	tickets   []*ticket
	addedUp   time.Time
	owedTurns int // owedTurns is how many other requests have to go before the next retry (see mustYield).
}

// enter inserts a ticket at its position in the line. It does nothing if the ticket is in line already.
func (l *line) enter(t *ticket) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !t.isInLine {
		t.isInLine = true
		l.tickets = slices.Insert(l.tickets, l.position(t), t)
	}
}

// leave removes a ticket from the line if it is in line, and wakes the request that is then the first.
func (l *line) leave(t *ticket) {
	l.mu.Lock()
	if t.isInLine {
		t.isInLine = false
		position := l.position(t)
		l.tickets = slices.Delete(l.tickets, position, position+1)
	}
	l.mu.Unlock()
	l.wakeFirst()
}

// moveBack takes a ticket out of line, and marks it as close to its deadline. When the ticket enters again, it goes
// behind the other requests of its priority.
func (l *line) moveBack(t *ticket) {
	l.leave(t)
	l.mu.Lock()
	defer l.mu.Unlock()
	t.isLate = true
}

// noteRejected records that a ticket's request was rejected. isOwn means that the rejection delays only that request,
// and not the whole account.
func (l *line) noteRejected(t *ticket, isOwn bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if t.isRetry && isOwn {
		l.owedTurns = turnsPerFailedRetry
	}
	t.isRetry = isOwn
}

func (l *line) noteGranted(t *ticket) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !t.isRetry {
		l.owedTurns = max(l.owedTurns-1, 0)
	}
}

// mustYield reports whether the rejected request t has to extend its backoff, so that a new request of the same
// priority is sent first. Retries are the oldest requests, so they normally go first. Without this rule, a few calls
// that are always rejected would be all that a throttled account sends, and their rejections would keep it throttled.
func (l *line) mustYield(t *ticket) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	isOwed := func(other *ticket) bool { return !other.isRetry && other.priority == t.priority }
	return t.isRetry && l.owedTurns > 0 && slices.ContainsFunc(l.tickets, isOwed)
}

func (l *line) wakeFirst() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.tickets) == 0 {
		return
	}
	select {
	case l.tickets[0].wake <- struct{}{}:
	default:
	}
}

// head returns the priority, age and cost of the request t and the length of the line, which Redis needs to decide
// which process sends next. isFirst reports whether t is the first in line, or would be the first if it entered the
// line.
func (l *line) head(t *ticket) (_ head, isFirst bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := head{Priority: t.priority, Age: time.Since(t.arrived).Seconds(), Cost: t.cost, Length: max(len(l.tickets), 1), TTL: lineTTLSeconds}
	if t.isLate {
		// Redis serves the oldest request first, so a lower age moves this request behind the requests of other
		// processes.
		h.Age -= latePenaltySeconds
	}
	return h, l.position(t) == 0
}

// ahead returns the approximate total cost of the requests before t. Every waiting request needs its sum once a second,
// to report when its wait will end. So one pass computes the sums of all tickets, and the sums are cached for half a
// second.
func (l *line) ahead(t *ticket, s *state) cost {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.addedUp) >= reportAfter/2 {
		l.addedUp = time.Now()
		var sum cost
		for _, other := range l.tickets {
			other.ahead = sum
			sum = sum.plus(s.chargeFor(other.cost), 1)
		}
	}
	return t.ahead
}

// position returns the index of a ticket in the line, or the index at which the ticket would be inserted. The caller
// holds the mutex.
func (l *line) position(t *ticket) int {
	position, _ := slices.BinarySearchFunc(l.tickets, t, (*ticket).compare)
	for position < len(l.tickets) && l.tickets[position] != t && l.tickets[position].compare(t) == 0 {
		position++
	}
	return position
}
