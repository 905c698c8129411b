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

// line is the queue of this worker's activities that wait for one lock or limit. Lines.mu guards it.
type line struct {
	present    []*Ticket // the waiters that are in the worker, sorted with byTurn
	requeued   []*Ticket // the waiters that were returned to Temporal, sorted with byTurn
	emptySince time.Time // when present became empty, or when probe last looked for a waiter to wake
	blocker    any       // why the first waiter waits (see Ticket.Block); nil if the lock or a permit may be free

	permits int           // the size of the limit; 1 for a lock
	meanUse time.Duration // moving mean of the times from grant to release; 0 before the first release
	movedAt time.Time     // the time of the last grant or release, or else of the line's creation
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

// delay returns the requeue delay for a waiter that has the given number of waiters ahead of it. The waiter should
// return when only near/2 waiters are left ahead, so the delay is 90% of the expected time until then. A waiter that is
// already at the front returns after a quarter of useTime.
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
