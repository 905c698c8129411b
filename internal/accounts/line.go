package accounts

import (
	"slices"
	"sync"
	"time"
)

// turnsPerFailedRetry is the number of other requests that go first after a retry was rejected again. So calls that are
// always rejected get about a third of the turns. Several rejected retries do not add up to more turns, because that
// would more than double the longest wait at a real limit.
const turnsPerFailedRetry = 2

// ticket is a request's position in the line of its account. A request keeps its ticket when it is sent again.
type ticket struct {
	priority int
	arrived  time.Time
	cost     cost
	wake     chan struct{} // wake gets an element when the request should check whether it is the first in line.

	// The line's mutex guards the fields below. Only the ticket's own request writes isRetry and isLate, so that
	// request may also read them without the mutex.
	isInLine bool
	isRetry  bool // The request's last rejection has delayed only this request, and not the account.
	isLate   bool // The request is close to its deadline, and has moved back in line (deadline.go).
	ahead    cost // ahead is the total cost of the requests before this one, as line.ahead last computed it.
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

// line holds the requests of this process that wait for one account, sorted by priority and then by age. Only the first
// request polls the account for room. A line is safe for concurrent use.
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

// mustYield reports whether a retry has to extend its backoff, so that another request of its priority gets a turn.
// Retries are the oldest requests. Without this rule, a few calls that are always rejected would take all turns of a
// throttled account, and their rejections would keep it throttled.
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

// head returns the description of a request that the shared state needs. It also reports whether the request is the
// first in line, or would be the first if it entered the line.
func (l *line) head(t *ticket) (_ head, isFirst bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := head{Priority: t.priority, Age: time.Since(t.arrived).Seconds(), Cost: t.cost, Length: max(len(l.tickets), 1), TTL: lineTTLSeconds}
	if t.isLate {
		// Other processes order the waiters by age, so a lower age moves this request behind theirs.
		h.Age -= latePenaltySeconds
	}
	return h, l.position(t) == 0
}

// ahead returns the approximate total cost of the requests before t. Every waiting request needs that sum once a
// second, so one pass computes the sums of all tickets, and they are reused for half a second.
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
