package waitlist

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
)

// Options determine how many waiters stay in the worker.
type Options struct {
	// Horizon is how soon a waiter's turn has to be expected for the waiter to stay in the worker.
	Horizon time.Duration
	// MinNear is the number of waiters of a line that stay even if their turn is further off.
	MinNear int
	// MaxPresent is how many waiters may stay in the worker, over all lines.
	MaxPresent int
}

// Name identifies a line. Calls that give a limit different sizes do not wait for each other.
type Name struct {
	Name    string
	Permits int // the size of the limit; 0 for a lock
}

// Waiter has the properties of an activity that determine its position in a line.
type Waiter struct {
	Priority  int // lower comes first
	Scheduled time.Time
	Call      int64  // orders the activities that a workflow has scheduled together
	Run, ID   string // the workflow's run id, and the activity id
}

// Lines has the lines of one worker. It is safe for concurrent use.
type Lines struct {
	options Options

	mu        sync.Mutex
	byName    map[Name]*line
	present   int  // the number of waiters in the worker, over all lines
	reviewing bool // a timer will call review
}

// New returns empty lines. They need no Close: a timer runs only while waiters are requeued.
func New(o Options) *Lines { return &Lines{options: o, byName: make(map[Name]*line)} }

// Join puts a waiter into the line of a name. The caller must call Leave or Requeue.
func (ls *Lines) Join(name Name, w Waiter) *Ticket {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l := ls.byName[name]
	if l == nil {
		l = &line{permits: max(name.Permits, 1), movedAt: time.Now()}
		ls.byName[name] = l
	}
	t := &Ticket{lines: ls, name: name, line: l, waiter: w, changed: make(chan struct{}, 1)}
	if earlier := remove(&l.requeued, t); earlier != nil {
		t.Memo = earlier.Memo
	}
	l.present = insert(l.present, t)
	ls.present++
	l.notifyFirst()
	return t
}

// Backlog returns the number of waiters for a lock or limit, divided by its number of permits.
func (ls *Lines) Backlog(name Name) float64 {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l := ls.byName[name]
	if l == nil {
		return 0
	}
	return float64(len(l.present)+len(l.requeued)) / float64(l.permits)
}

// Released records how long an activity held a lock or permit, to update the estimated speed of the line.
func (ls *Lines) Released(name Name, held time.Duration) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l := ls.byName[name]
	if l == nil {
		return
	}
	if l.meanUse == 0 {
		l.meanUse = held
	}
	l.meanUse += (held - l.meanUse) / 16
	l.movedAt = time.Now()
	ls.wakeLate(l)
}

// concurrentWakes is how many waiters HandBack wakes concurrently.
const concurrentWakes = 16

// HandBack wakes the requeued waiters, for a worker that has stopped: no other worker knows of them, and so none would
// wake them when their turn comes. It starts at the front of the lines, and returns when it has finished or ctx is done.
func (ls *Lines) HandBack(ctx context.Context) {
	inFlight := semaphore.NewWeighted(concurrentWakes)
	for _, w := range ls.takeWakes() {
		if inFlight.Acquire(ctx, 1) != nil {
			return
		}
		w.wake(w.due, func(bool) { inFlight.Release(1) })
	}
	// Wait for the requests in flight. A waiter that was not woken returns by itself after its delay.
	_ = inFlight.Acquire(ctx, concurrentWakes)
}

// pendingWake is a requeued waiter that has not been woken.
type pendingWake struct {
	wake     WakeFunc
	due      time.Time
	position int
}

// takeWakes returns the requeued waiters that are not about to return anyway, sorted by their position in line. It
// clears all wake functions, so that no waiter is woken twice.
func (ls *Lines) takeWakes() (wakes []pendingWake) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, l := range ls.byName {
		for position, t := range l.requeued {
			if t.wake != nil && time.Until(t.due) > lateness {
				wakes = append(wakes, pendingWake{wake: t.wake, due: t.due, position: position})
			}
			t.wake = nil
		}
	}
	slices.SortFunc(wakes, func(a, b pendingWake) int { return cmp.Compare(a.position, b.position) })
	return wakes
}

// reviewEvery is the interval at which lines with requeued waiters are reviewed.
const reviewEvery = time.Second

// review forgets the requeued waiters that are overdue, because they have probably returned to other workers. It also
// wakes the waiters that would otherwise return too late for their turn.
func (ls *Lines) review() {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.reviewing = false
	overdue := time.Now().Add(-lateness)
	for name, l := range ls.byName {
		l.requeued = slices.DeleteFunc(l.requeued, func(t *Ticket) bool { return t.due.Before(overdue) })
		ls.wakeLate(l)
		ls.keepOrForget(name, l)
	}
}

// forgetRun removes all requeued waiters of a workflow run from a line, after one of them turned out to be canceled or
// closed. The activities of a run are usually canceled together. One that was not still returns after its delay.
func (ls *Lines) forgetRun(name Name, run string) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l := ls.byName[name]
	if l == nil {
		return
	}
	l.requeued = slices.DeleteFunc(l.requeued, func(t *Ticket) bool { return t.waiter.Run == run })
	l.emptySince = time.Time{} // probe again immediately, because more waiters may be gone
	ls.wakeLate(l)
	ls.keepOrForget(name, l)
}

// The caller holds mu for the methods below.

func (ls *Lines) wakeLate(l *line) {
	if ls.present < ls.options.MaxPresent/2 {
		l.wakeLate(ls.options, time.Now())
		l.probe(time.Now())
	}
}

// keepOrForget deletes a line that is empty, and schedules a review of one that has requeued waiters.
func (ls *Lines) keepOrForget(name Name, l *line) {
	switch {
	case len(l.present)+len(l.requeued) == 0:
		delete(ls.byName, name)
	case len(l.requeued) > 0 && !ls.reviewing:
		ls.reviewing = true
		time.AfterFunc(reviewEvery, ls.review)
	}
}
