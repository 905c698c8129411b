package waitlist

import (
	"cmp"
	"slices"
	"time"
)

const (
	// MaxDelay is the longest delay of a requeued waiter.
	MaxDelay = 5 * time.Minute
	// minDelay is the shortest delay of a requeued waiter, because Temporal's timers are not more exact.
	minDelay = time.Second
	// maxNear bounds the waiters of one line that stay in the worker.
	maxNear = 200
	// lateness is how long a requeued waiter keeps its position after it should have returned. A waiter is also woken
	// early only if that saves at least this much time.
	lateness = 5 * time.Second
)

// line has the waiters of one name. Lines.mu guards it.
type line struct {
	present    []*Ticket // in the worker, in their order
	requeued   []*Ticket // in Temporal, in their order
	emptySince time.Time // when the last waiter left the worker, or the last probe
	blocker    any       // see Ticket.Block; nil if the name may be free

	permits int           // 1 for a lock
	meanUse time.Duration // moving mean of the times from grant to release; 0 before the first release
	movedAt time.Time     // the last grant or release, or when the line was created
}

func byTurn(a, b *Ticket) int {
	return cmp.Or(
		cmp.Compare(a.waiter.Priority, b.waiter.Priority),
		a.waiter.Scheduled.Compare(b.waiter.Scheduled),
		cmp.Compare(a.waiter.Call, b.waiter.Call),
		cmp.Compare(a.waiter.Run, b.waiter.Run),
		cmp.Compare(a.waiter.ID, b.waiter.ID),
	)
}

func insert(tickets []*Ticket, t *Ticket) []*Ticket {
	at, _ := slices.BinarySearchFunc(tickets, t, byTurn)
	return slices.Insert(tickets, at, t)
}

// remove removes the ticket of t's activity, and returns it, or nil if there is none.
func remove(tickets *[]*Ticket, t *Ticket) *Ticket {
	at, found := slices.BinarySearchFunc(*tickets, t, byTurn)
	if !found {
		return nil
	}
	removed := (*tickets)[at]
	*tickets = slices.Delete(*tickets, at, at+1)
	return removed
}

// ahead returns how many waiters come before t.
func (l *line) ahead(t *Ticket) int {
	present, _ := slices.BinarySearchFunc(l.present, t, byTurn)
	requeued, _ := slices.BinarySearchFunc(l.requeued, t, byTurn)
	return present + requeued
}

// useTime is the mean time from grant to release, or the time for which the line has not moved if that is longer.
func (l *line) useTime(now time.Time) time.Duration {
	return max(l.meanUse, now.Sub(l.movedAt), time.Millisecond)
}

// turnTime returns the expected time between two grants.
func (l *line) turnTime(now time.Time) time.Duration {
	return max(l.useTime(now)/time.Duration(l.permits), time.Microsecond)
}

// near returns how many waiters stay in the worker.
func (l *line) near(o Options, now time.Time) int {
	return min(max(int(o.Horizon/l.turnTime(now)), o.MinNear), maxNear)
}

// delay returns the requeue delay of a waiter with this many ahead of it. It should return when it is halfway
// through the waiters that stay in the worker, and 10% early. One at the front returns after a quarter of a hold
// time.
func (l *line) delay(ahead int, o Options, now time.Time) time.Duration {
	const maxAtFront = 15 * time.Second
	turns := float64(ahead - l.near(o, now)/2)
	untilNear := time.Duration(min(0.9*turns*float64(l.turnTime(now)), float64(MaxDelay)))
	return max(untilNear, min(l.useTime(now)/4, maxAtFront), minDelay)
}

// wakeLate wakes the requeued waiters at the front whose remaining delay is much longer than the line's current speed
// calls for.
func (l *line) wakeLate(o Options, now time.Time) {
	front := max(l.near(o, now)/2, 1)
	for _, t := range l.requeued {
		ahead := l.ahead(t)
		if ahead >= front {
			return
		}
		if t.wake != nil && t.due.Sub(now) > l.delay(ahead, o, now)+lateness {
			t.wakeUp()
		}
	}
}

// probe wakes one requeued waiter if the line has had no waiter in the worker for a while. Otherwise permits could
// stay idle, because the waiters that are due first may have been canceled.
func (l *line) probe(now time.Time) {
	if len(l.present) > 0 || now.Sub(l.emptySince) < lateness {
		return
	}
	l.emptySince = now
	if at := slices.IndexFunc(l.requeued, func(t *Ticket) bool { return t.wake != nil && t.due.Sub(now) > lateness }); at >= 0 {
		l.requeued[at].wakeUp()
	}
}

// notifyFirst notifies the first two waiters that the order may have changed.
func (l *line) notifyFirst() {
	for _, t := range l.present[:min(len(l.present), 2)] {
		t.notify()
	}
}
