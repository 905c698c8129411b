package accounts

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
)

const (
	// takeTimeout is how long a request waits for a reply from Redis. After the timeout, the process decides from its
	// in-memory copy of the account's state whether the request may be sent.
	takeTimeout = 200 * time.Millisecond
	// slowTake is the round-trip time above which Redis counts as slow. Normally a process asks Redis about one waiting
	// request at a time. While Redis is slow, it asks concurrently if the account has room for all waiting requests, so
	// that Redis does not limit their rate.
	slowTake = 5 * time.Millisecond
	// opTimeout is the timeout of an operation in Redis.
	opTimeout = 2 * time.Second
	// minWriteInterval is the shortest time between two writes of an account's state to Redis by one process. Responses
	// that arrive in between are written together.
	minWriteInterval = 20 * time.Millisecond
)

// replica keeps an in-memory copy of one account's state, and synchronizes it with Redis. While Redis responds, Redis
// decides which request may be sent. Otherwise the replica decides from the in-memory copy, and merges the copy into
// Redis later. It is safe for concurrent use.
type replica struct {
	registry *Registry
	key      key
	isSlow   atomic.Bool   // The last call of takeInRedis took longer than slowTake.
	urgent   chan struct{} // urgent wakes the background writer for an update that other processes need soon.

	mu         sync.Mutex
	own        snapshot     // own is the last state from Redis, plus this process's changes since then.
	shared     snapshot     // shared is the last state from Redis, unchanged.
	unwritten  []correction // These corrections are applied to own, but not yet written to Redis.
	needsMerge bool         // own has changed without Redis, and has to be merged into the state in Redis.
	isWriting  bool
	isWaiting  bool      // The last reply from Redis told a request of this process to wait.
	lostAt     time.Time // lostAt is when this process last noticed that the state in Redis was deleted and created anew.
}

func newReplica(r *Registry, k key) *replica {
	initial := snapshot{state: newState(k), at: time.Now()}
	return &replica{registry: r, key: k, urgent: make(chan struct{}, 1), own: initial, shared: initial}
}

// current returns the account's state at this moment, as far as this process knows it.
func (r *replica) current() state {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.own.current()
}

// hasInterval reports whether the account requires a minimum time between requests, as far as this process knows.
func (r *replica) hasInterval() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.own.state.IntervalSeconds > 0
}

// take subtracts the request's cost from the account's limits if the request may be sent now, and returns the state
// afterwards. Redis decides if it responds in time. Otherwise the in-memory state r.own decides.
func (r *replica) take(h head) (isGranted bool, after state) {
	if s, isPaused := r.unwrittenPause(); isPaused {
		return false, s
	}
	if r.usesRedis() {
		if isGranted, reply, ok := r.takeInRedis(h); ok {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.adopt(reply)
			r.isWaiting = !isGranted
			return isGranted, reply.state
		}
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isStillUnlisted(h) {
		r.startWriting() // The background writer finds out when Redis responds again.
		return false, r.shared.state
	}
	r.change(func(s *state) {
		s.unlisted = 0
		isGranted = s.take(r.registry.process, h)
	})
	if isGranted || r.registry.isFailing.Load() {
		r.needsMerge = true
		r.startWriting()
	}
	return isGranted, r.own.state
}

// unwrittenPause reports whether the account is paused in this process, while a rejection still has to be written to
// Redis. Redis may not know of the pause, and would let requests start. unwrittenPause also returns the in-memory
// state.
func (r *replica) unwrittenPause() (_ state, isPaused bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !slices.ContainsFunc(r.unwritten, func(c correction) bool { return c.isRejection }) {
		return state{}, false
	}
	s := r.own.current()
	return s, s.Pause > 0
}

// usesRedis reports whether Redis should decide if a request may be sent. It is false while Redis is failing, and until
// the changes that this process has made without Redis are merged into Redis.
func (r *replica) usesRedis() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.registry.isFailing.Load() && !r.needsMerge
}

// takeInRedis asks Redis whether a request may be sent, and if so to subtract its cost. ok is false if Redis fails, or
// does not reply within takeTimeout. After that timeout, the command keeps running: canceling it would close its
// connection, and not every client honors a context.
func (r *replica) takeInRedis(h head) (isGranted bool, _ snapshot, ok bool) {
	type result struct {
		isGranted bool
		reply     snapshot
		err       error
	}
	began, done := time.Now(), make(chan result, 1)
	isStarted := r.registry.start(func() {
		ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
		defer cancel()
		isGranted, reply, err := r.registry.store.take(ctx, r.key, r.registry.process, h)
		done <- result{isGranted, reply, err}
	})
	if !isStarted {
		return false, snapshot{}, false
	}
	select {
	case res := <-done:
		r.registry.note(res.err)
		r.isSlow.Store(time.Since(began) > slowTake)
		return res.isGranted, res.reply, res.err == nil
	case <-time.After(takeTimeout):
		r.registry.isFailing.Store(true)
		return false, snapshot{}, false
	}
}

// correct updates the account from one response's status and rate-limit headers. It changes the in-memory state
// immediately, and the state in Redis in the background.
func (r *replica) correct(c correction) (v verdict, after state) {
	r.mu.Lock()
	defer r.mu.Unlock()
	interval := r.own.state.IntervalSeconds
	r.change(func(s *state) { v = c.apply(s) })
	r.unwritten = append(r.unwritten, c)
	// A correction is urgent if it may stop or speed up other processes. Every rejection is urgent, because it may
	// cause a pause together with the rejections of other processes.
	isUrgent := c.isRejection || c.isCatchUp || r.own.state.IntervalSeconds < interval
	if isUrgent && r.isWriting {
		select {
		case r.urgent <- struct{}{}:
		default:
		}
	}
	r.startWriting()
	return v, r.own.state
}

// shareRetrying writes to Redis, in the background, how many requests of this process are backing off after a
// rejection. Only operators need that count, and it is renewed each second, so a failed write is ignored.
func (r *replica) shareRetrying(all retrying) {
	if !r.usesRedis() {
		return
	}
	r.registry.start(func() {
		ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
		defer cancel()
		if reply, err := r.registry.store.retry(ctx, r.key, r.registry.process, all); err == nil {
			r.mu.Lock()
			defer r.mu.Unlock()
			r.adopt(reply)
		}
	})
}

// wasLostSince reports whether this process has noticed after t that the account's state in Redis was deleted and
// created anew. That happens when an operator calls Admin.Resume.
func (r *replica) wasLostSince(t time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lostAt.After(t)
}

// write runs in a background goroutine, and writes this process's pending changes to Redis until none are left. It
// gives up if the account has been idle for so long that its state has expired.
func (r *replica) write() {
	var conflicts backoff.Backoff
	for isWriting := true; isWriting; {
		isWritten, err := r.writeOnce()
		r.registry.note(err)
		mayContinue := true
		switch {
		case err != nil:
			mayContinue = r.registry.awaitRetry()
		case isWritten:
			conflicts.Failures = max(conflicts.Failures-1, 0)
			r.registry.sleep(minWriteInterval, nil)
		default:
			r.abandonMerge()
			r.registry.sleep(conflicts.Next(), r.urgent)
		}

		r.mu.Lock()
		if !isWritten {
			r.unwritten = slices.DeleteFunc(r.unwritten, correction.isObsolete)
		}
		hasMore := r.needsMerge || len(r.unwritten) > 0
		isWriting = mayContinue && hasMore && time.Since(r.own.at) < idleTTL
		r.isWriting = isWriting
		r.mu.Unlock()
	}
}

// writeOnce tries up to twice to write the pending changes by compare-and-swap. The first swap often fails only because
// the process had an old version of the state, and its reply has the current version. If the second swap fails too,
// other processes are writing, and the caller backs off. But a new pause and the last write before Close cannot wait,
// so they are retried immediately.
func (r *replica) writeOnce() (isWritten bool, _ error) {
	ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
	defer cancel()
	for try := 0; try < 2 || r.addsPause() || r.registry.isClosing(); try++ {
		if isSwapped, err := r.swap(ctx); isSwapped || err != nil {
			return isSwapped, err
		}
	}
	return false, nil
}

// addsPause reports whether this process has paused the account for much longer than Redis has: over twice as long, or
// over a second longer. Smaller differences are not urgent to write. They arise when many processes are rejected at the
// same moment, and one of them has already written its pause.
func (r *replica) addsPause() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	shared := r.shared.current().Pause
	return r.own.current().Pause > min(2*shared, shared+1)
}

// abandonMerge stops trying to merge the in-memory state into Redis after write conflicts, and lets Redis decide about
// requests again. Little is lost: after an outage, all processes merge at the same time, and have similar data. If each
// process kept deciding alone until its merge succeeded, together they would exceed the limits, and the rejections
// would cause still more conflicting writes.
func (r *replica) abandonMerge() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.needsMerge {
		r.needsMerge = false
		r.unwritten = slices.DeleteFunc(r.unwritten, correction.hasRetryAfterPassed)
		r.adopt(r.shared)
	}
}

// swap writes this process's pending changes to Redis by compare-and-swap. isSwapped is false if another process has
// changed the state since this process last read it.
func (r *replica) swap(ctx context.Context) (isSwapped bool, _ error) {
	r.mu.Lock()
	next := r.shared.current()
	merges, count := r.needsMerge, len(r.unwritten)
	if merges {
		next.merge(r.own.current())
	} else {
		applyAll(r.unwritten, &next)
	}
	r.mu.Unlock()

	isSwapped, reply, err := r.registry.store.swap(ctx, r.key, next)

	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case err != nil:
		r.needsMerge, r.unwritten = true, nil
	case isSwapped && merges:
		own := r.own.current() // The process may have granted more requests during the swap.
		r.needsMerge = false
		r.unwritten = slices.Delete(r.unwritten, 0, count)
		r.adopt(reply)
		r.change(func(s *state) { s.merge(own) })
	case isSwapped:
		r.unwritten = slices.Delete(r.unwritten, 0, count)
		r.adopt(reply)
	default:
		r.adopt(reply)
	}
	return isSwapped, err
}

func applyAll(corrections []correction, s *state) {
	for _, c := range corrections {
		c.apply(s)
	}
}

// The callers of the methods below hold the mutex.

// isStillUnlisted reports whether the request has to keep waiting although Redis has not replied. That is so if a
// recent reply told this process to wait, with too many processes ahead of it to fit into state.Lines. The in-memory
// state lacks most of the waiting processes. So without this check, one slow reply from Redis would let all of them
// send at the same time.
func (r *replica) isStillUnlisted(h head) bool {
	// validFor is how long the last reply from Redis is trusted. A process that is missing from state.Lines polls at
	// least every 2 s, so 3 s lasts until its next poll.
	const validFor = 3 * time.Second
	s, process := &r.shared.state, r.registry.process
	seconds, _ := s.delay(h, s.ahead(process, h))
	return r.isWaiting && seconds > 0 && s.omits(process) && time.Since(r.shared.at) < validFor
}

// change applies a function to a clone of r.own, and stores the clone as the new r.own. Cloning protects the states
// that were returned to callers earlier from being modified.
func (r *replica) change(change func(*state)) {
	next := r.own.current()
	change(&next)
	r.own = snapshot{state: next, at: time.Now()}
}

// isOvertaken reports whether a reply from Redis arrived out of order: it counts fewer granted requests than the state
// in r.shared, which arrived just before. If r.shared is older than takeTimeout, the lower count means instead that a
// failover has lost writes, so the reply is current.
func (r *replica) isOvertaken(reply state) bool {
	known := &r.shared.state
	isSameVersion := reply.Epoch == known.Epoch && reply.Version == known.Version
	return isSameVersion && reply.Taken[requests] < known.Taken[requests] && time.Since(r.shared.at) < takeTimeout
}

// adopt stores a state that Redis has returned in r.shared. The state also replaces r.own, with the updates in
// r.unwritten applied on top. But r.own is kept if it has changes that still have to be merged into Redis.
func (r *replica) adopt(reply snapshot) {
	if r.isOvertaken(reply.state) {
		// Keep the newer state. The older one lacks the latest requests, so their rejections could not be recorded in
		// it.
		reply = r.shared
	}
	if known := r.shared.state.Epoch; known != 0 && known != reply.state.Epoch {
		r.lostAt = reply.at
	}
	r.shared = reply
	if r.needsMerge {
		return
	}
	r.own = reply
	if len(r.unwritten) > 0 {
		r.change(func(s *state) { applyAll(r.unwritten, s) })
	}
}

func (r *replica) startWriting() {
	if !r.isWriting {
		r.isWriting = r.registry.start(r.write)
	}
}
