package locking

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	// opTimeout bounds one request to the masters.
	opTimeout = 3 * time.Second
	// quickTries bounds the requests in quick succession: with the same token while Redis does not answer, or
	// while the lock may be free.
	quickTries = 3
	// firstPause is the average pause after the first of them; it doubles.
	firstPause = 10 * time.Millisecond
	// placeTries bounds the requests for places that the masters have named as free, and that others took first.
	placeTries = 8
	// callbackEvery is the interval of the wait callback. Acquire calls it between two waits.
	callbackEvery = waitLongest
)

// Acquire returns the lease of resource, a name of 1 to 1024 bytes. If another holder has it,
// Acquire waits (see WithWait). Waiters of one Manager are served in their order. With WithPlaces,
// Acquire takes one place of the limit of that name.
//
// ctx applies to the acquisition only; the lease does not end with it. If ctx ends first, Acquire
// returns its error: at once during a wait, and within 3 s if Redis does not answer a request. It
// releases in the background a lock that Redis may have granted. Call Close before the process
// ends, or such a lock stays for its TTL.
//
// Errors: ErrNotAcquired (held for the whole wait; try again later), ErrReentrant (ctx carries a
// lease of resource), ErrUnavailable (an outage), ErrDenied, ErrInvalidResource, ErrInvalidOptions,
// ErrClosed, or the error of ctx.
func (m *Manager) Acquire(ctx context.Context, resource string, opts ...Option) (*Lease, error) {
	req, err := m.newRequest(resource, opts)
	if err != nil {
		return nil, fmt.Errorf("locking: acquire: %w", err)
	}
	if carries(ctx, m.opts.Namespace, req.target) {
		return nil, fmt.Errorf("locking: acquire: %w: work under the lease in the context, or acquire another resource", ErrReentrant)
	}
	if !m.begin() {
		return nil, fmt.Errorf("locking: acquire: the manager is %w", ErrClosed)
	}
	defer m.tasks.Done()

	a := newAcquisition(m, req)
	ctx, record := a.observe(ctx)
	lease, err := a.run(ctx)
	record(err)
	return lease, err
}

// acquisition is one call of Acquire. Only the goroutine of that call uses it.
type acquisition struct {
	*Manager
	request
	started  instant
	leaseEnd instant   // see WithDeadline
	waitEnd  time.Time // see WithWait
	turn     turn      // its position among those of this process who want the same

	place     int    // to request next; 0 for a lock
	justWoken bool   // a release has ended the last wait
	everWoken bool   // a release has ended one of the waits
	reserveAs string // see search; set when another process was quicker after a wake-up

	contended    bool // another holder had the lock
	nextCallback time.Time
}

func newAcquisition(m *Manager, req request) *acquisition {
	now := m.now()
	lifetime := forEver
	if !req.deadline.IsZero() {
		lifetime = min(req.deadline.Sub(now.mono), forEver)
	}
	return &acquisition{
		Manager:  m,
		request:  req,
		started:  now,
		leaseEnd: now.add(lifetime),
		waitEnd:  now.mono.Add(min(req.wait, lifetime)),
		place:    req.guessPlace(),
	}
}

// run waits until the acquisition is the first of this process, then for the lock.
func (a *acquisition) run(ctx context.Context) (*Lease, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := context.AfterFunc(a.closing, func() { cancel(ErrClosed) })
	defer stop()

	a.turn = a.turns.join(a.target)
	defer a.turn.leave()
	if err := a.awaitTurn(ctx); err != nil {
		return nil, err
	}
	return a.contend(ctx)
}

// awaitTurn blocks until the acquisition is the first of this process. It waits for a holder only once Redis
// has refused the first one: until then it waits for Redis, which WithWait does not bound.
func (a *acquisition) awaitTurn(ctx context.Context) error {
	for !a.turn.isFirst() {
		refused, onRefusal := a.turn.lastRefusal()
		inOutage := a.unavailable.Load()
		switch {
		case inOutage && a.waitLeft() <= 0:
			return wrap("locking: acquire", errNoAnswer)
		case inOutage:
			a.callWaitCallback(new(refusal))
		case refused != nil:
			a.noteRefusal(refused)
			if a.waitLeft() <= 0 {
				return a.notAcquired(refused)
			}
			a.callWaitCallback(refused)
		}
		pause := callbackEvery
		if left := a.waitLeft(); left > 0 {
			pause = min(left, pause)
		}
		select {
		case <-a.turn.first:
		case <-onRefusal:
		case <-time.After(pause):
		case <-ctx.Done():
			return gaveUp(ctx)
		}
	}
	return nil
}

// contend requests the lock and waits for its release in turns, until it is granted or the wait is over.
func (a *acquisition) contend(ctx context.Context) (*Lease, error) {
	// Redis reads every place of a full limit before it refuses. So a process asks only once in a while, and
	// not once for each of its waiters.
	if refused, _ := a.turn.lastRefusal(); refused != nil && a.anyPlace() {
		a.noteRefusal(refused)
		a.callWaitCallback(refused)
		a.awaitRelease(ctx, waitLongest-time.Since(refused.at))
	}
	for {
		lease, err := a.requestWhileFree(ctx)
		refused, ok := errors.AsType[*refusal](err)
		if !ok {
			return lease, err
		}
		refused.at = time.Now()
		a.turn.setRefusal(refused)
		a.callWaitCallback(refused)
		if a.waitLeft() <= 0 {
			return nil, a.notAcquired(refused)
		}
		a.awaitRelease(ctx, waitLongest)
	}
}

// awaitRelease blocks until a holder releases the lock, for atMost the given time. It sets the place to request.
func (a *acquisition) awaitRelease(ctx context.Context, atMost time.Duration) {
	a.place, a.justWoken = a.guessPlace(), false
	atMost = min(atMost, a.waitLeft())
	if atMost <= 0 {
		return
	}
	w := waiter{target: a.target, keys: keysOf(a.space, a.resource, a.place), inProcess: a.turn.waiters()}
	if place, woken := a.masters.wait(ctx, w, atMost); woken {
		a.place, a.justWoken, a.everWoken = place, true, true
	}
}

// requestWhileFree requests the lock, and again at once as long as the refusals say that it may be free.
func (a *acquisition) requestWhileFree(ctx context.Context) (*Lease, error) {
	for tries := 1; ; tries++ {
		lease, err := a.requestWithNewToken(ctx)
		refused, ok := errors.AsType[*refusal](err)
		if !ok {
			return lease, err
		}
		if len(refused.free) > 0 && tries < placeTries {
			a.place = refused.anyFree()
			continue
		}
		a.noteRefusal(refused)
		if a.justWoken && a.reserveAs == "" {
			a.reserveAs = newToken()
		}
		// Several processes may each have had a minority of the masters, and a release reaches one master
		// before the others.
		mayBeFree := refused.split || a.justWoken
		if !mayBeFree || tries > quickTries {
			return nil, refused
		}
		_ = sleep(ctx, quickPause(tries)) // the next attempt notices the end of ctx
	}
}

// requestWithNewToken requests the lock until Redis answers, a few times at most, and undoes a request that
// failed. Each call has a new token, because the release that undoes the last one may arrive late.
func (a *acquisition) requestWithNewToken(ctx context.Context) (*Lease, error) {
	l := a.masters.lock(a.claim())
	for tries := 1; ; tries++ {
		lease, err := a.attempt(ctx, l)
		if err == nil {
			return lease, nil
		}
		hasTime := a.waitLeft() > 0 || a.wait == 0 // a wait of 0 does not bound the time that Redis may take
		if !errors.Is(err, ErrUnavailable) || tries == quickTries || !hasTime {
			l.undo()
			return nil, err
		}
		// If Redis granted the lock and the reply was lost, the next attempt finds its own token and is
		// granted too.
		_ = sleep(ctx, quickPause(tries))
	}
}

// attempt requests the lock once.
func (a *acquisition) attempt(ctx context.Context, l lock) (*Lease, error) {
	if ctx.Err() != nil {
		return nil, gaveUp(ctx)
	}
	sent := a.now()
	ttl := shorten(a.ttl, sent.until(a.leaseEnd))
	// The request does not stop when ctx ends: it could reach Redis after the release that undoes it.
	uncancelled, cancel := context.WithTimeout(context.WithoutCancel(ctx), min(opTimeout, ttl/2))
	defer cancel()
	fence, err := l.obtain(uncancelled, ttl)
	a.unavailable.Store(errors.Is(err, ErrUnavailable))
	if err != nil {
		return nil, err
	}
	lease := newLease(a, l, fence, sent, ttl)
	switch {
	case lease.remaining(a.now()) <= 0:
		return nil, wrap("locking: acquire", errGrantedTooLate)
	case ctx.Err() != nil:
		return nil, gaveUp(ctx)
	}
	if !a.justWoken {
		a.turn.setRefusal(nil) // more places may be free
	}
	lease.start()
	return lease, nil
}

// claim returns what the next request asks of the masters.
func (a *acquisition) claim() claim {
	c := claim{
		keys:   keysOf(a.space, a.resource, a.place),
		holder: holder{By: a.opts.Holder, At: time.Now().UnixMicro(), Task: a.owner.Task, Workflow: a.owner.WorkflowID, Places: a.places},
	}
	if a.anyPlace() {
		c.search = search{places: a.places, woken: a.everWoken, reserveAs: a.reserveAs}
	}
	return c
}

func (a *acquisition) waitLeft() time.Duration { return time.Until(a.waitEnd) }

// callWaitCallback calls the wait callback if it is due: at the beginning of the wait, and then
// about once a second.
func (a *acquisition) callWaitCallback(why *refusal) {
	if a.onWait == nil || a.wait == 0 || time.Now().Before(a.nextCallback) {
		return
	}
	a.nextCallback = time.Now().Add(callbackEvery)
	a.onWait(Waiting{
		Elapsed:   time.Since(a.started.mono),
		Remaining: max(a.waitLeft(), 0),
		Resource:  a.resource,
		Places:    a.places,
		Owner:     why.holder.owner(),
		Since:     why.holder.since(),
		GrantsIn:  why.grantsIn,
	})
}

// quickPause returns the pause after a number of requests in quick succession.
func quickPause(tries int) time.Duration { return jitter(firstPause << (tries - 1)) }
