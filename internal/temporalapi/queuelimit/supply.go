package queuelimit

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/compozy/temporal-redis/internal/bridge/urgency"
	"github.com/compozy/temporal-redis/internal/limits"
	"github.com/compozy/temporal-redis/internal/telemetry"
	"github.com/compozy/temporal-redis/locking"
)

const (
	// reviewEvery is the interval at which the supplier looks for lost permits and updates the metrics.
	reviewEvery = time.Second
	// retryAfter is the pause after a request for a permit has failed.
	retryAfter = 250 * time.Millisecond
	// acquireWait is how long one call of Acquire waits for a permit. The supplier then calls Acquire again.
	acquireWait = time.Hour
	// lendFor is how long a poll keeps its permit without a task, if it got that permit ahead of a waiting claim. It is
	// shorter than idleAfter, because there may be no backlog, and the claim's attempt may hold a lock.
	lendFor = 250 * time.Millisecond
)

// supplier acquires the permits of a Pool, and hands them out. Only the goroutine of run uses its fields.
type supplier struct {
	*Pool
	pending *request // the request for a permit that is in flight, or nil
	unsure  bool     // there was an outage, so Redis may have lost the permits of running activities
	failing bool     // an unexpected error was logged, and no request has succeeded since
	passes  int      // how many permits have gone to polls ahead of a waiting claim since a claim last got one
}

// request is one background call of Acquire for a permit.
type request struct {
	began    time.Time
	limit    limits.State // the state of the limit when the request started
	urgency  urgency.Level
	cancel   context.CancelFunc
	canceled bool // the request was canceled because of an outage, or a change of the limit

	done         chan struct{}
	hasUnchecked bool // the request failed to check whether Redis still has the permits of the running activities
	lease        *locking.Lease
	err          error
}

func (s *supplier) run() {
	tick := time.NewTicker(reviewEvery)
	defer tick.Stop()
	for {
		healthChanged := s.res.Health.Changed()
		state := s.adjust()
		var done <-chan struct{}
		if s.pending != nil {
			done = s.pending.done
		}

		select {
		case <-done:
			s.finishRequest()
		case <-s.review:
		case <-state.Changed:
		case <-s.endOfDebt(state):
		case <-healthChanged:
		case <-tick.C:
		case <-s.closing:
			s.abandonRequest()
			return
		}
	}
}

// endOfDebt returns a channel that receives at the moment when the token debt is paid off. It returns nil unless the
// budget is in debt and one of this worker's claims should start before the tasks that have waited long (see crowd).
//
// Workers notice the end of a debt at slightly different times, and the first start usually causes the next debt. So
// without this timer, the waiters of other workers would overtake that claim again and again. Other claims stay spread
// out, which keeps the overshoot small.
func (s *supplier) endOfDebt(state limits.State) <-chan time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	goesFirst := func(c *claim) bool { return s.crowd.yieldsTo(c.Task) }
	if state.Reason != limits.Budget || !slices.ContainsFunc(s.claims, goesFirst) {
		return nil
	}
	return time.After(time.Until(state.NotBefore))
}

// adjust brings the pool in line with the state of the limit, and requests a permit if one is needed.
func (s *supplier) adjust() limits.State {
	s.mu.Lock()
	defer s.mu.Unlock()
	state := s.state()
	s.metrics.observe(state)
	s.releaseUnclaimed(func(slot *slot) bool { return state.Reason != limits.Open || slot.grantedOf > state.Concurrency })
	if s.mayPollToRegister() {
		takeFirst(&s.pollers) <- s.newSlot(nil, 0)
	}

	outage := state.Reason == limits.Unavailable
	s.unsure = s.unsure || outage
	switch r := s.pending; {
	case r == nil:
		if !outage && s.needsPermit(state) {
			s.beginRequest(state)
		}
	case outage || r.limit.Concurrency != state.Concurrency || r.limit.Highest != state.Highest:
		// A request is not canceled merely because nobody needs its permit any more. Canceling it could lose the wake-up of
		// a release, and the permit would be idle until another worker asks again.
		r.canceled = true
		r.cancel()
	case r.urgency < s.urgency(state):
		r.cancel()
	}
	return state
}

// The ranks decide which of the workers that wait for a permit gets it first. They are listed from lowest to highest.
const (
	rankOfPoll = urgency.Default
	// noRank is the rank of a worker whose idle poll has just got a task. That worker neither makes way for others nor
	// goes before their polls. Otherwise the first worker that a burst reaches would take all of it.
	noRank        = rankOfPoll + 1
	rankOfClaim   = noRank + 3 // the task's priority adds between -2 and 2 to this rank
	rankOfRunning = rankOfClaim + 3
)

// urgency returns the rank of the worker. The caller holds the mutex.
func (s *supplier) urgency(state limits.State) urgency.Level {
	next := s.nextClaim(state)
	switch {
	case s.runningWithoutLease() != nil:
		return rankOfRunning
	case next == nil:
		return rankOfPoll
	case !next.HadPermit && urgency.OfPriority(next.Priority) <= urgency.Default:
		return noRank
	}
	return rankOfClaim + urgency.OfPriority(next.Priority)
}

// contextOf returns the context for an Acquire with this rank.
func (s *supplier) contextOf(rank urgency.Level) context.Context {
	waiter := urgency.Waiter{Level: rank, Group: s.build}
	switch {
	case rank == noRank:
		return context.Background()
	case rank > noRank:
		waiter.OnLongestWait = func(d time.Duration) { s.longestWait.Store(int64(d)) }
	}
	return urgency.NewContext(context.Background(), waiter)
}

// needsPermit reports whether a waiting attempt, a poller or a running activity of this worker may need a permit now.
// The caller holds the mutex.
func (s *supplier) needsPermit(state limits.State) bool {
	if s.nextClaim(state) != nil || s.mayPoll(state) {
		return true
	}
	return s.runningWithoutLease() != nil || (s.unsure && len(s.running) > 0)
}

// nextClaim returns the claim that may get the next permit, or nil. The caller holds the mutex.
func (s *supplier) nextClaim(state limits.State) *claim {
	at := slices.IndexFunc(s.claims, func(c *claim) bool { return !s.isPaced(c.Task, state) })
	if at < 0 || state.Reason != limits.Open {
		return nil
	}
	return s.claims[at]
}

// runningWithoutLease returns the permit of an activity that has lost its lease, or nil. The caller holds the mutex.
func (s *supplier) runningWithoutLease() *Permit {
	for permit := range s.running {
		if permit.lease.Context().Err() != nil {
			return permit
		}
	}
	return nil
}

// beginRequest acquires a permit in the background. The caller holds the mutex.
func (s *supplier) beginRequest(state limits.State) {
	var toCheck []*locking.Lease
	if s.unsure {
		for permit := range s.running {
			toCheck = append(toCheck, permit.lease)
		}
		s.unsure = false
	}

	rank := s.urgency(state)
	ctx, cancel := context.WithCancel(s.contextOf(rank))
	r := &request{began: time.Now(), limit: state, urgency: rank, cancel: cancel, done: make(chan struct{})}
	s.pending = r
	go func() {
		defer close(r.done)
		defer cancel()
		r.err = renewAll(ctx, toCheck)
		r.hasUnchecked = r.err != nil
		if r.err == nil {
			r.lease, r.err = s.res.Locks.Acquire(ctx, s.id.Name, locking.ForTaskQueue(),
				locking.WithPlaces(state.Concurrency), locking.WithHighestPlace(state.Highest), locking.WithWait(acquireWait))
		}
		if r.err == nil {
			s.res.View.NoteGrant(state, r.lease.HighestTaken())
			s.res.View.Sync(context.Background())
			return
		}
		select {
		case <-time.After(retryAfter):
		case <-ctx.Done():
		}
	}()
}

// renewAll renews the leases, which marks a lease as lost if Redis no longer has it. It fails if it cannot find out
// whether Redis has one of the leases.
func renewAll(ctx context.Context, leases []*locking.Lease) error {
	errs := make([]error, len(leases))
	var all sync.WaitGroup
	for i, lease := range leases {
		all.Go(func() {
			if err := lease.Renew(ctx); !errors.Is(err, locking.ErrNotHeld) {
				errs[i] = err
			}
		})
	}
	all.Wait()
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// finishRequest hands out the permit of the request that has ended.
func (s *supplier) finishRequest() {
	r := s.pending
	s.pending = nil
	s.longestWait.Store(0)
	if r.err != nil {
		s.noteFailure(r)
		return
	}
	s.failing = false

	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(r.began) >= scarceAfter {
		s.lastSlowGrant = time.Now()
	}
	state := s.state()
	mayStart := state.Reason == limits.Open && r.limit.Concurrency <= state.Concurrency && !s.unsure && !s.closed
	next := s.nextClaim(state)
	switch uncovered := s.runningWithoutLease(); {
	case uncovered != nil:
		uncovered.lease = r.lease
	case !mayStart:
		s.release(r.lease)
	case next != nil && s.mayPoll(state) && s.isTurnOfBacklog(r, next):
		s.passes++
		s.openPoll(r, lendFor)
	case next != nil:
		s.passes = 0
		remove(&s.claims, next)
		next.granted <- s.newPermit(r.lease, next.Task)
	case s.mayPoll(state):
		s.openPoll(r, idleAfter)
	default:
		s.release(r.lease)
	}
}

// isTurnOfBacklog reports whether a poll gets the permit of r before the next claim.
//
// The backlog gets a fixed set of permits (see isBacklogPermit), and all permits while it seems to have a higher priority.
// Taking turns at each grant would instead give nearly all the time to the side with the longer activities. But the other
// permits may be held for hours, or there may be none, so with a limit of n, a worker prefers a poll to its claims at most n
// times in a row. A worker with an open poll always prefers its claims: if there were a backlog, that poll would have a task.
//
// The caller holds the mutex.
func (s *supplier) isTurnOfBacklog(r *request, next *claim) bool {
	isForBacklog := isBacklogPermit(r.lease.Place()) || s.lastPriority < next.Priority
	return next.competesWithBacklog() && isForBacklog && s.lacksPoll() && s.passes < r.limit.Concurrency
}

// isBacklogPermit reports whether a permit goes to the backlog first. These are the permits 1, 3, 5 and 7 of every seven. An
// urgent task in the backlog waits for one of those. The share is more than half to keep that wait short: with exactly half of
// 10 permits and calls of 6 s, the task would wait 0.6 s longer than if no task waited in a worker.
func isBacklogPermit(number int) bool { return (number-1)%7%2 == 0 }

// openPoll lets the first waiting poller open a poll with the permit of r. The poll releases the permit if it gets no
// task within keepFor. The caller holds the mutex.
func (s *supplier) openPoll(r *request, keepFor time.Duration) {
	if !s.expectsBacklog { // poll without the permit, because the next task may go to another worker
		takeFirst(&s.pollers) <- s.newSlot(nil, 0)
		s.release(r.lease)
		return
	}
	poll := s.newSlot(r.lease, r.limit.Concurrency)
	poll.idle.Reset(keepFor)
	takeFirst(&s.pollers) <- poll
	s.expectTask()
}

func (s *supplier) noteFailure(r *request) {
	if !r.canceled && errors.Is(r.err, context.Canceled) { // the request was only interrupted because its urgency has changed
		s.unsure = s.unsure || r.hasUnchecked
		return
	}
	s.unsure = true
	expected := r.canceled || errors.Is(r.err, locking.ErrNotAcquired) || errors.Is(r.err, locking.ErrUnavailable)
	if expected {
		return
	}
	// The alert TemporalRedisDenies needs this count, and package locking does not count the requests of queue limits.
	s.res.Telemetry.Metrics.LockAcquire.WithLabelValues(telemetry.LockFailed).Inc()
	if !s.failing {
		s.failing = true
		s.res.Telemetry.Log.Error("cannot acquire a permit, so the worker does not poll for activities", "task_queue", s.id.Name, "error", r.err)
	}
}

func (s *supplier) abandonRequest() {
	r := s.pending
	if r == nil {
		return
	}
	r.cancel()
	<-r.done
	if r.err == nil {
		_ = r.lease.Release(context.Background()) // package locking retries a release that Redis does not confirm
	}
}
