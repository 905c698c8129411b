package activitytask

import (
	"context"
	"sync"
	"time"

	commonpb "go.temporal.io/api/common/v1"
)

// Wait is a reason to pause a Clock.
type Wait int

const (
	// ForRedis is a wait in an outage. It counts against no time-out.
	ForRedis Wait = iota
	// ForTurn is a wait for a lock or a slot. It counts against schedule-to-close.
	ForTurn
)

const (
	// askFor is the time that a waiting attempt asks for, again and again. The server notices a dead
	// worker after at most this long, or after the author's time-out if that is longer.
	askFor = 30 * time.Second
	// askBefore is how long before the end of its time an attempt asks at the earliest.
	askBefore = 10 * time.Second
)

// Clock keeps the time of one attempt. It is safe for concurrent use.
type Clock struct {
	task   task
	server *server // nil: there is nobody to ask
	// shifted says that Connection has moved the SDK's deadline. Without that, more time is of no use.
	shifted bool

	// updating is held during requests. They name no attempt, so one that is still under way when this
	// attempt is reported would change the next.
	updating sync.Mutex

	mu        sync.Mutex
	own       options     // the author's, or an operator's
	granted   options     // what the server has, as far as is known
	grantedAt time.Time   // when the server last said so
	refused   bool        // the server does not change options
	onRefusal func(error) // nil before Begin

	pauses    [2]int // by Wait: how many are under way
	accounted time.Time
	waited    time.Duration // until accounted, for any reason
	outage    time.Duration // the part of waited that was ForRedis

	phase      phase
	timer      *time.Timer             // calls tick
	expired    bool                    // the attempt's time is over
	endContext context.CancelCauseFunc // ends the context that Begin returned; nil before that
	givenBack  int32                   // earlier attempts that do not count
	unpause    *time.Duration          // not nil: the activity is paused until the report, and then goes on within this time
	details    *commonpb.Payloads      // of the last heartbeat
	slot       Slot                    // while a payload waits; between Begin and End the interceptors have their own
	unread     bool                    // a payload, perhaps of this task, could not be read in an outage
	release    func()                  // not nil: the clock is paused because a payload waits for Redis
}

type phase int

const (
	arriving phase = iota
	running
	reporting
	reported // or given back: the clock has no more to do
)

func newClock(t task, s *server, shifted bool) *Clock {
	assumed := t.options
	if t.attempt > 1 && assumed.scheduleToClose > 0 {
		// Earlier attempts may have got more. The clock must not expire before it has asked.
		assumed.scheduleToClose = max(assumed.scheduleToClose, t.started.Sub(t.scheduled)+2*restoreTimeout)
	}
	c := &Clock{task: t, server: s, shifted: shifted, own: assumed, granted: assumed, grantedAt: t.started}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.timer = time.AfterFunc(askFor, c.tick)
	if s == nil {
		c.phase = reported // it has nothing to do
		c.timer.Stop()
	}
	c.setTimer(time.Now())
	return c
}

// Shifted reports whether the task came through a Connection.
func (c *Clock) Shifted() bool { return c.shifted }

// Flexible reports whether the attempt gets more time for its waits. If not, they count as its own time.
func (c *Clock) Flexible() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.flexible()
}

func (c *Clock) flexible() bool { return c.shifted && c.server != nil && !c.refused }

// Pause stops the attempt's time until resume is called, once. Pauses may overlap.
func (c *Clock) Pause(why Wait) (resume func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.countPause(why, +1)
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.countPause(why, -1)
	}
}

func (c *Clock) countPause(why Wait, change int) {
	now := time.Now()
	c.account(now)
	c.pauses[why] += change
	c.setTimer(now)
}

func (c *Clock) paused() bool { return c.pauses[ForRedis]+c.pauses[ForTurn] > 0 }

// account adds the time since its last call to the waits that are under way.
func (c *Clock) account(now time.Time) {
	if c.paused() {
		c.waited += now.Sub(c.accounted)
	}
	if c.pauses[ForRedis] > 0 {
		c.outage += now.Sub(c.accounted)
	}
	c.accounted = now
}

// credit returns the time that an attempt gets for waits. The usual round trips to Redis are not worth
// a request.
func credit(waited time.Duration) time.Duration {
	if waited < unit {
		return 0
	}
	return waited
}

// endBy returns when options end the attempt.
func (c *Clock) endBy(o options) time.Time {
	end := c.task.started.Add(o.startToClose)
	if all := c.task.scheduled.Add(o.scheduleToClose); o.scheduleToClose > 0 && all.Before(end) {
		return all
	}
	return end
}

// deadline returns when the author's time ends if the attempt waits no more from now on.
func (c *Clock) deadline(now time.Time) time.Time {
	if !c.flexible() {
		return earlier(c.endBy(c.own), c.endBy(c.granted))
	}
	c.account(now)
	due := c.own
	due.startToClose += credit(c.waited)
	if due.scheduleToClose > 0 {
		due.scheduleToClose += credit(c.outage)
	}
	return c.endBy(due)
}

// wanted returns the options that the server should have now.
func (c *Clock) wanted(now time.Time) options {
	c.account(now)
	waited, outage := credit(c.waited), credit(c.outage)
	if c.paused() && waited > 0 {
		waited = now.Add(askFor).Sub(c.task.started.Add(c.own.startToClose))
	}
	if c.pauses[ForRedis] > 0 && outage > 0 {
		outage = now.Add(askFor).Sub(c.task.scheduled.Add(c.own.scheduleToClose))
	}
	if c.givenBack > 0 {
		waited = max(waited, unit) // see Clock.restore
	}
	return c.own.lengthen(waited, outage, c.granted.attempts)
}

// expiry returns when the attempt ends unless the server grants more.
func (c *Clock) expiry(now time.Time) time.Time {
	granted := c.endBy(c.granted)
	switch {
	case !c.paused() || !c.flexible():
		return earlier(granted, c.deadline(now))
	case c.pauses[ForRedis] == 0 && c.own.scheduleToClose > 0:
		return earlier(granted, c.task.scheduled.Add(c.own.scheduleToClose+credit(c.outage)))
	}
	return granted
}

// askAt returns from when on the clock compares the server's time with its own.
func (c *Clock) askAt(expiry time.Time) time.Time {
	return expiry.Add(-min(askBefore, expiry.Sub(c.grantedAt)/2))
}

// mustAsk reports whether the server would end the attempt at another time than it should.
func (c *Clock) mustAsk(now time.Time) bool {
	return c.flexible() && !c.endBy(c.wanted(now)).Equal(c.endBy(c.granted))
}

// setTimer has tick called when there may be something to do.
func (c *Clock) setTimer(now time.Time) {
	if c.expired || c.phase == reported {
		return
	}
	next := c.expiry(now)
	if ask := c.askAt(next); now.Before(ask) {
		next = ask
	} else if c.flexible() && (c.paused() || c.mustAsk(now)) {
		next = earlier(next, now.Add(unit/2))
	}
	c.timer.Reset(next.Sub(now))
}

// tick ends the attempt's time, or asks for more. It runs on the timer's goroutine.
func (c *Clock) tick() {
	c.mu.Lock()
	if c.expired || c.phase == reported {
		c.mu.Unlock()
		return
	}
	now := time.Now()
	expiry := c.expiry(now)
	ask := !now.Before(c.askAt(expiry)) && now.Before(c.endBy(c.granted)) && c.mustAsk(now)
	if now.Before(expiry) {
		c.setTimer(now) // before the request, which may outlast the time
	} else {
		c.expire()
	}
	c.mu.Unlock()
	if ask && c.updating.TryLock() {
		defer c.updating.Unlock()
		c.ask()
	}
}

// ask gives the server the options that it should have. The caller holds updating.
func (c *Clock) ask() {
	c.mu.Lock()
	end := c.endBy(c.granted) // afterwards a request would reach the next attempt
	c.mu.Unlock()
	ctx, cancel := context.WithDeadline(context.Background(), earlier(end, time.Now().Add(requestTimeout)))
	defer cancel()
	if c.read(ctx) == nil {
		_ = c.write(ctx, c.wanted) // tick tries again while there is time
	}
}

func (c *Clock) expire() {
	c.expired = true
	if c.endContext != nil {
		c.endContext(context.DeadlineExceeded)
	}
	if c.phase != running {
		c.forgetSoon()
	}
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}
