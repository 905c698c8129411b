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
	// takeTimeout is how long a request waits for a reply from Redis. After that, the process decides with its own copy
	// of the account whether the request may be sent.
	takeTimeout = 200 * time.Millisecond
	// slowTake is the round-trip time from which Redis counts as slow. Waiting requests then poll concurrently if the
	// account has room for all of them, so that Redis does not limit their rate.
	slowTake = 5 * time.Millisecond
	// opTimeout is the timeout of an operation in Redis.
	opTimeout = 2 * time.Second
	// minWriteInterval is the shortest interval at which a process writes corrections to one account.
	minWriteInterval = 20 * time.Millisecond
)

// replica is a process's view of the shared state of one account. While Redis responds, Redis decides which request may
// be sent. Otherwise the replica decides with its own copy, and merges that copy into Redis later. It is safe for
// concurrent use.
type replica struct {
	registry *Registry
	key      key
	isSlow   atomic.Bool   // The last call of takeInRedis took longer than slowTake.
	urgent   chan struct{} // urgent ends the writer's backoff when other processes need a correction soon.

	mu         sync.Mutex
	own        snapshot     // own is the last state from Redis, plus all that this process has learned since.
	shared     snapshot     // shared is the last state from Redis, unchanged.
	unwritten  []correction // These corrections are applied to own, but not yet written to Redis.
	needsMerge bool         // own has changed without Redis, and has to be merged into the state in Redis.
	isWriting  bool
	isWaiting  bool      // Redis has told the last request that polled to wait.
	lostAt     time.Time // lostAt is when this process last noticed that Redis had started a new state.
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

// take charges a request to the account if the request may be sent now, and returns the state afterwards. Redis decides
// if it responds in time. Otherwise the process's own copy decides.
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

// unwrittenPause reports whether the account is paused while a rejection is not yet written to Redis. Redis may not
// know of that pause, and would grant requests. unwrittenPause also returns the process's own state.
func (r *replica) unwrittenPause() (_ state, isPaused bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !slices.ContainsFunc(r.unwritten, func(c correction) bool { return c.isRejection }) {
		return state{}, false
	}
	s := r.own.current()
	return s, s.Pause > 0
}

// usesRedis reports whether Redis should decide about requests. That needs a Redis that responds, and no changes in the
// process's own copy that still have to be merged.
func (r *replica) usesRedis() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.registry.isFailing.Load() && !r.needsMerge
}

// takeInRedis asks Redis to charge a request. ok is false if Redis fails, or does not reply within takeTimeout. After
// that timeout, the command keeps running: canceling it would close its connection, and not every client honors a
// context.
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

// correct applies a correction to the process's own copy immediately, and to the state in Redis in the background.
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

// wasLostSince reports whether Redis has started a new state for the account after t. That happens when an operator
// resumes the account.
func (r *replica) wasLostSince(t time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lostAt.After(t)
}

// write is the background writer of the replica. It runs until Redis has all corrections of this process. It gives up
// if the account has been idle for so long that its state has expired.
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

// addsPause reports whether this process knows of a pause that is much longer than the pause in Redis. Many processes
// can be rejected at the same moment. Once one of them has written its pause, the others would only prolong the pause
// by under a second, which is not urgent.
func (r *replica) addsPause() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	shared := r.shared.current().Pause
	return r.own.current().Pause > min(2*shared, shared+1)
}

// abandonMerge gives up a merge whose swaps have conflicted with other processes, and lets Redis decide about requests
// again. After an outage, all processes merge at the same time, and those that succeed write about the same facts. If
// each process kept deciding alone until its merge succeeded, the fleet would get more rejections, and those would
// cause ever more swaps.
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

// isStillUnlisted reports whether Redis has recently shown that this process is too far back to be listed in the state,
// and has to wait. The process's own copy does not know how many processes are ahead. Without this check, one slow
// reply from Redis would let all unlisted processes send their requests.
func (r *replica) isStillUnlisted(h head) bool {
	// validFor is a second longer than the longest poll interval of an unlisted process, so that the reply stays valid
	// until the next poll.
	const validFor = 3 * time.Second
	s, process := &r.shared.state, r.registry.process
	seconds, _ := s.delay(h, s.ahead(process, h))
	return r.isWaiting && seconds > 0 && s.omits(process) && time.Since(r.shared.at) < validFor
}

// change applies a function to a clone of the process's own copy, and keeps the clone. So the states that were returned
// to callers earlier are not modified.
func (r *replica) change(change func(*state)) {
	next := r.own.current()
	change(&next)
	r.own = snapshot{state: next, at: time.Now()}
}

// adopt stores a state that Redis has returned. Unless a merge is pending, that state also replaces the process's own
// copy, and the unwritten corrections are applied to the copy again.
func (r *replica) adopt(reply snapshot) {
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
