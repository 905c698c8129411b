package waitlist

import (
	"slices"
	"time"
)

// Ticket is the position of one attempt in a line.
type Ticket struct {
	// Memo is any text that the caller wants to keep across a requeue. Join copies it from the activity's last attempt,
	// if that was requeued from this line.
	Memo string

	lines   *Lines
	name    Name
	line    *line
	waiter  Waiter
	changed chan struct{}

	// due is when a requeued waiter is expected to return, and wake makes it return earlier. Requeue and OnWake set
	// these fields, and Lines.mu guards them.
	due  time.Time
	wake WakeFunc

	parkedFor any // the blocker that was passed to Park, or nil; Lines.mu guards it
}

// WakeFunc makes a requeued waiter return early. It must not block, and returns the waiter's new due time. It calls
// done on another goroutine when it has finished, with isGone if the activity was canceled or its workflow has closed.
type WakeFunc func(due time.Time, done func(isGone bool)) time.Time

// Turn is the state of a ticket at one moment.
type Turn struct {
	IsFirst bool // this waiter is the first of those in the worker
	Blocker any  // why the first waiter waits (see Block); nil if the lock or a permit may be free
	Ahead   int  // the number of waiters before this one, including requeued ones
	Length  int  // the number of all waiters in the line

	IsFar bool          // the waiter should not stay in the worker
	Delay time.Duration // the retry delay to use if it is requeued now
}

// crowdedDelay is the shortest delay while the worker has too many waiters.
const crowdedDelay = 10 * time.Second

// Turn returns the state of the ticket.
func (t *Ticket) Turn() Turn {
	ls, l := t.lines, t.line
	ls.mu.Lock()
	defer ls.mu.Unlock()
	now := time.Now()
	turn := Turn{IsFirst: l.present[0] == t, Blocker: l.blocker, Ahead: l.ahead(t), Length: len(l.present) + len(l.requeued)}
	if parkedFor := l.present[0].parkedFor; parkedFor != nil {
		turn.Blocker = parkedFor
	}
	turn.IsFar = turn.Ahead >= l.near(ls.options, now)
	turn.Delay = l.delay(turn.Ahead, ls.options, now)
	if ls.present > ls.options.MaxPresent {
		turn.IsFar = true
		turn.Delay = max(turn.Delay, crowdedDelay)
	}
	return turn
}

// Changed receives a value when the ticket may have become the first or lost that position, and when the line
// becomes blocked.
func (t *Ticket) Changed() <-chan struct{} { return t.changed }

func (t *Ticket) notify() {
	select {
	case t.changed <- struct{}{}:
	default:
	}
}

// Block reports to all waiters why the first one has to wait, and how many permits the name has now.
func (t *Ticket) Block(blocker any, permits int) {
	t.lines.mu.Lock()
	defer t.lines.mu.Unlock()
	l := t.line
	if l.blocker == nil {
		for _, other := range l.present {
			other.notify()
		}
	}
	l.blocker, l.permits = blocker, max(permits, 1)
}

// Park reports a blocker like Block, for a waiter that keeps its position while it waits for something else. The
// blocker applies whenever that waiter is the first, even if another waiter has overtaken it meanwhile and has found
// the lock or a permit free.
func (t *Ticket) Park(blocker any, permits int) {
	t.Block(blocker, permits)
	t.lines.mu.Lock()
	defer t.lines.mu.Unlock()
	t.parkedFor = blocker
}

// Granted records that the waiter has acquired the lock or permit. immediately means that Redis granted it without a
// wait. More permits may then be free, so the line no longer counts as blocked.
func (t *Ticket) Granted(immediately bool) {
	t.lines.mu.Lock()
	defer t.lines.mu.Unlock()
	t.line.movedAt = time.Now()
	if immediately {
		t.line.blocker = nil
	}
}

// Leave removes the waiter from its line.
func (t *Ticket) Leave() {
	t.lines.mu.Lock()
	defer t.lines.mu.Unlock()
	t.leave()
	t.lines.keepOrForget(t.name, t.line)
}

// Requeue records that the waiter leaves the worker and returns after the delay. Unlike after Leave, it keeps its
// position in the line.
func (t *Ticket) Requeue(delay time.Duration) {
	t.lines.mu.Lock()
	defer t.lines.mu.Unlock()
	t.leave()
	t.due = time.Now().Add(delay)
	t.line.requeued = insert(t.line.requeued, t)
	t.lines.keepOrForget(t.name, t.line)
}

// OnWake sets the function that wakes a requeued waiter, and the retry delay after which Temporal delivers the activity
// otherwise.
func (t *Ticket) OnWake(delay time.Duration, wake WakeFunc) {
	t.lines.mu.Lock()
	defer t.lines.mu.Unlock()
	t.due = time.Now().Add(delay)
	t.wake = wake
}

// The caller holds Lines.mu for the methods below.

func (t *Ticket) wakeUp() {
	t.due = t.wake(t.due, func(isGone bool) {
		if isGone {
			t.lines.forgetRun(t.name, t.waiter.Run)
		}
	})
	t.wake = nil
}

func (t *Ticket) leave() {
	l := t.line
	// Search by pointer, because two attempts of one activity may be in the line if the first has timed out.
	at := slices.Index(l.present, t)
	l.present = slices.Delete(l.present, at, at+1)
	t.lines.present--
	if len(l.present) == 0 {
		l.blocker = nil
		l.emptySince = time.Now()
	}
	l.notifyFirst()
}
