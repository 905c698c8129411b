package activitytask

import (
	"context"
	"sync"
	"time"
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
	task       task
	server     *server       // nil: there is nobody to ask
	reported   chan struct{} // closed when the server has the report
	heartbeats *heartbeats   // nil unless the task came through a Connection

	// updating is held during requests. They name no attempt, so one that is still under way when this
	// attempt is reported would change the next. Lock it before mu.
	updating sync.Mutex

	mu sync.Mutex // guards the rest

	// What the server knows.
	own       options     // the author's, or an operator's
	granted   options     // what the server has, as far as is known
	readAt    time.Time   // when the clock last read them
	grantedAt time.Time   // when the server last said so
	refused   bool        // the server does not change options
	onRefusal func(error) // nil before Begin
	givenBack int32       // earlier attempts that do not count

	// The waits.
	pauses      [2]int        // by Wait: how many are under way
	accountedAt time.Time     // the two sums count the waits up to this time
	allWaits    time.Duration // for any reason
	redisWaits  time.Duration // the part of allWaits that was ForRedis

	// The course of the attempt.
	phase      phase
	timer      *time.Timer      // calls tick
	expired    bool             // the attempt's time is over
	ctx        *deadlineContext // the attempt's; nil before withDeadline
	cancelsSDK bool             // that context is the SDK's own; see Propagator

	// For giveback.go and payload.go.
	unpauseWithin  *time.Duration // not nil: the activity is paused until the report, and then goes on within this time
	slot           Slot           // while a payload waits; between Begin and End the interceptors have their own
	payloadUnread  bool           // a payload, perhaps of this task, could not be read in an outage
	endPayloadWait func()         // not nil: the clock is paused because a payload waits for Redis
}

// phase is where a task is; see the package's comment.
type phase int

const (
	arriving phase = iota
	running
	reporting
	reported // or given back: the clock has no more to do
)

func newClock(t task, s *server) *Clock {
	assumed := t.options
	if t.mayFollowAnother() && assumed.scheduleToClose > 0 {
		// Earlier attempts may have got more. The clock must not expire before it has asked.
		assumed.scheduleToClose = max(assumed.scheduleToClose, t.age()+2*restoreTimeout)
	}
	c := &Clock{task: t, server: s, reported: make(chan struct{}), own: assumed, granted: assumed, grantedAt: t.started}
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
func (c *Clock) Shifted() bool { return c.task.shifted }

// Flexible reports whether the attempt gets more time for its waits. If not, they count as its own time.
func (c *Clock) Flexible() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.flexible()
}

// Deadline returns when the attempt's time is over if it waits no more from now on.
func (c *Clock) Deadline() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.deadline(time.Now())
}

// Waited returns how long the attempt has waited so far.
func (c *Clock) Waited() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.account(time.Now())
	return c.allWaits
}

// SendsHeartbeats reports whether Heartbeat may be called. If not, heartbeats have to go through the SDK, or it
// would not learn of a cancellation.
func (c *Clock) SendsHeartbeats() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cancelsSDK
}

// Heartbeat sends a heartbeat with the details of the last one, and reports whether the server still wants the
// attempt. If not, Heartbeat has canceled the attempt's context as the SDK would. An error means that the server did
// not respond before ctx was done.
func (c *Clock) Heartbeat(ctx context.Context) (isWanted bool, err error) {
	state, err := c.heartbeats.send(ctx)
	if cause := causeOf(state, err); cause != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.ctx.cancel(cause)
		return false, nil
	}
	if isRefusal(err) {
		return true, nil
	}
	return err == nil, err
}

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

// The caller holds mu for the unexported methods of this file, except for tick and ask.

func (c *Clock) flexible() bool { return c.task.shifted && c.server != nil && !c.refused }

func (c *Clock) countPause(why Wait, change int) {
	now := time.Now()
	c.account(now)
	c.pauses[why] += change
	c.setTimer(now)
}

func (c *Clock) paused() bool { return c.pauses[ForRedis]+c.pauses[ForTurn] > 0 }

// account adds the time since its last call to the waits that are under way.
func (c *Clock) account(now time.Time) {
	passed := now.Sub(c.accountedAt)
	if c.paused() {
		c.allWaits += passed
	}
	if c.pauses[ForRedis] > 0 {
		c.redisWaits += passed
	}
	c.accountedAt = now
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
	if o.scheduleToClose == 0 {
		return end
	}
	return earlier(end, c.task.scheduled.Add(o.scheduleToClose))
}

// deadline returns when the author's time ends if the attempt waits no more from now on.
func (c *Clock) deadline(now time.Time) time.Time {
	if !c.flexible() {
		return earlier(c.endBy(c.own), c.endBy(c.granted))
	}
	c.account(now)
	due := c.own
	due.startToClose += credit(c.allWaits)
	if due.scheduleToClose > 0 {
		due.scheduleToClose += credit(c.redisWaits)
	}
	return c.endBy(due)
}

// wanted returns the options that the server should have now. During a wait they last for askFor from now on.
// After it they are longer than the author's by exactly the waits.
func (c *Clock) wanted(now time.Time) options {
	c.account(now)
	askUntil := now.Add(askFor)

	moreStartToClose := credit(c.allWaits)
	if c.paused() && moreStartToClose > 0 {
		moreStartToClose = askUntil.Sub(c.task.started.Add(c.own.startToClose))
	}
	if c.givenBack > 0 {
		moreStartToClose = max(moreStartToClose, unit) // see Clock.restored
	}
	moreScheduleToClose := credit(c.redisWaits)
	if c.pauses[ForRedis] > 0 && moreScheduleToClose > 0 {
		moreScheduleToClose = askUntil.Sub(c.task.scheduled.Add(c.own.scheduleToClose))
	}
	return c.own.lengthen(moreStartToClose, moreScheduleToClose).withAttempts(c.granted.attempts)
}

// expiry returns when the attempt ends unless the server grants more.
func (c *Clock) expiry(now time.Time) time.Time {
	granted := c.endBy(c.granted)
	switch {
	case !c.paused() || !c.flexible():
		return earlier(granted, c.deadline(now))
	case c.pauses[ForRedis] == 0 && c.own.scheduleToClose > 0: // a wait for its turn does not stop schedule-to-close
		return earlier(granted, c.task.scheduled.Add(c.own.scheduleToClose+credit(c.redisWaits)))
	}
	return granted
}

// askAt returns from when on the clock compares the server's time with its own.
func (c *Clock) askAt(expiry time.Time) time.Time {
	return expiry.Add(-min(askBefore, expiry.Sub(c.grantedAt)/2))
}

// serverEndsAtWrongTime reports whether the server needs other options, and would take them.
func (c *Clock) serverEndsAtWrongTime(now time.Time) bool {
	return c.flexible() && !c.endBy(c.wanted(now)).Equal(c.endBy(c.granted))
}

// isOver reports whether the timer has no more to do.
func (c *Clock) isOver() bool { return c.expired || c.phase == reported }

// setTimer has tick called when there may be something to do.
func (c *Clock) setTimer(now time.Time) {
	if c.isOver() {
		return
	}
	expiry := c.expiry(now)
	askAt := c.askAt(expiry)
	next := expiry
	switch {
	case now.Before(askAt):
		next = askAt
	case c.flexible() && c.paused(), c.serverEndsAtWrongTime(now): // it looks again and again, until it has asked
		next = earlier(expiry, now.Add(unit/2))
	}
	c.timer.Reset(next.Sub(now))
}

// tick ends the attempt's time, or asks for more. It runs on the timer's goroutine.
func (c *Clock) tick() {
	c.mu.Lock()
	mustAsk := c.advance(time.Now())
	c.mu.Unlock()
	if !mustAsk {
		return
	}
	if !c.updating.TryLock() { // a request is under way, and the next tick looks again
		return
	}
	defer c.updating.Unlock()
	c.ask()
}

// advance ends the attempt's time or sets the next tick, and reports whether to ask the server now. The next tick
// does not wait for that request, which may outlast the time.
func (c *Clock) advance(now time.Time) (mustAsk bool) {
	if c.isOver() {
		return false
	}
	expiry := c.expiry(now)
	isTimeToAsk := !now.Before(c.askAt(expiry)) && now.Before(c.endBy(c.granted))
	mustAsk = isTimeToAsk && c.serverEndsAtWrongTime(now)
	if now.Before(expiry) {
		c.setTimer(now)
	} else {
		c.expire()
	}
	return mustAsk
}

// ask gives the server the options that it should have. The caller holds updating.
func (c *Clock) ask() {
	c.mu.Lock()
	end := c.endBy(c.granted) // afterwards a request would reach the next attempt
	c.mu.Unlock()
	ctx, cancel := context.WithDeadline(context.Background(), earlier(end, time.Now().Add(requestTimeout)))
	defer cancel()
	if err := c.read(ctx); err != nil {
		return // tick tries again while there is time
	}
	_ = c.write(ctx, c.wanted) // the same
}

// enter sets the phase.
func (c *Clock) enter(next phase) {
	if c.phase != reported { // the activity's code may complete it by its token
		c.phase = next
	}
	c.followPayloads()
}

func (c *Clock) expire() {
	c.expired = true
	if c.ctx != nil {
		c.ctx.cancel(context.DeadlineExceeded)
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
