package accounts

import (
	"slices"
	"sync"
	"time"
)

// turnsPerFailedRetry is the number of other requests that go first after a retry was rejected again. So calls that are
// always rejected get about a third of the turns. The turns do not add up: that would more than double the longest
// wait at a real limit.
const turnsPerFailedRetry = 2

// ticket is a request's position in the line of its account. A request that is sent again keeps it.
type ticket struct {
	priority int
	arrived  time.Time
	cost     cost
	wake     chan struct{} // has one element if the request should look again

	// The line's mutex guards these.
	isInLine bool
	isRetry  bool // its last rejection delayed only this request. Only its own request sets it.
	isLate   bool // it is short of time; see deadline.go. Only its own request sets it.
	ahead    cost // what the requests before it cost, when they were last added up
}

func (t *ticket) compare(other *ticket) int {
	switch {
	case t.priority != other.priority:
		return t.priority - other.priority
	case t.isLate && other.isLate: // the younger one has the better chance
		return other.arrived.Compare(t.arrived)
	case t.isLate:
		return 1
	case other.isLate:
		return -1
	}
	return t.arrived.Compare(other.arrived)
}

// line has the requests of this process that wait for one account, by priority and then by age. Only the first polls
// for room. It is safe for concurrent use.
type line struct {
	mu        sync.Mutex
	tickets   []*ticket
	addedUp   time.Time
	owedTurns int // to requests that are no retries; see mustYield
}

// enter does nothing if the ticket is in line already.
func (l *line) enter(t *ticket) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !t.isInLine {
		t.isInLine = true
		l.tickets = slices.Insert(l.tickets, l.position(t), t)
	}
}

// leave does nothing if the ticket is not in line.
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

// moveBack takes a ticket out of line, so that it enters behind those of its priority that have more time.
func (l *line) moveBack(t *ticket) {
	l.leave(t)
	l.mu.Lock()
	defer l.mu.Unlock()
	t.isLate = true
}

// noteRejected records the rejection of a ticket's request. isOwn means that it delays only that request.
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

// head describes a request for the state, and reports whether it is the first, or would be if it entered.
func (l *line) head(t *ticket) (_ head, isFirst bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := head{Priority: t.priority, Age: time.Since(t.arrived).Seconds(), Cost: t.cost, Length: max(len(l.tickets), 1), TTL: lineTTLSeconds}
	if t.isLate { // other processes compare ages
		h.Age -= latePenaltySeconds
	}
	return h, l.position(t) == 0
}

// ahead returns about what the requests before this one cost. All requests need that, so one pass serves them all.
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

// position returns where a ticket is, or would be. The caller holds the mutex.
func (l *line) position(t *ticket) int {
	position, _ := slices.BinarySearchFunc(l.tickets, t, (*ticket).compare)
	for position < len(l.tickets) && l.tickets[position] != t && l.tickets[position].compare(t) == 0 {
		position++
	}
	return position
}
