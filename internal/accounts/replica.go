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
	// takeTimeout is how long a request waits for Redis before its process decides alone.
	takeTimeout = 200 * time.Millisecond
	// slowTake is the round trip above which a line must not advance by only one request for each.
	slowTake = 5 * time.Millisecond
	// opTimeout bounds a request to Redis.
	opTimeout = 2 * time.Second
	// minWriteInterval is the shortest interval at which a process writes corrections to one account.
	minWriteInterval = 20 * time.Millisecond
)

// replica is a process's view of the state of one account. Redis decides while it can. Otherwise the replica decides
// with its own copy, and merges that into Redis later. It is safe for concurrent use.
type replica struct {
	registry *Registry
	key      key
	isSlow   atomic.Bool   // the last take has needed over slowTake
	urgent   chan struct{} // ends the backoff of the writer, after a correction that may stop or start other processes

	mu         sync.Mutex
	own        snapshot     // the last that Redis has returned, with all that the process has learned since
	shared     snapshot     // the last that Redis has returned
	unwritten  []correction // own has them, and Redis does not
	needsMerge bool         // own has changes that only a merge brings into Redis
	isWriting  bool
	isWaiting  bool      // Redis has denied the last take
	lostAt     time.Time // when it last found that Redis had begun a new state
}

func newReplica(r *Registry, k key) *replica {
	initial := snapshot{state: newState(k), at: time.Now()}
	return &replica{registry: r, key: k, urgent: make(chan struct{}, 1), own: initial, shared: initial}
}

// current returns the state, as far as this process knows it.
func (r *replica) current() state {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.own.current()
}

// hasInterval reports whether requests start one by one, as far as this process knows.
func (r *replica) hasInterval() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.own.state.IntervalSeconds > 0
}

// take is state.take, and also returns the state after it.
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
		r.startWriting() // to find out when Redis responds again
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

// unwrittenPause returns the state if it has a pause that Redis may not know yet.
func (r *replica) unwrittenPause() (_ state, isPaused bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !slices.ContainsFunc(r.unwritten, func(c correction) bool { return c.isRejection }) {
		return state{}, false
	}
	s := r.own.current()
	return s, s.Pause > 0
}

// usesRedis reports whether Redis responds, and has what the process has learned without it.
func (r *replica) usesRedis() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.registry.isFailing.Load() && !r.needsMerge
}

// takeInRedis gives up after takeTimeout. The request to Redis continues, because canceling it would close its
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

// correct applies a correction here, and in the background in Redis.
func (r *replica) correct(c correction) (v verdict, after state) {
	r.mu.Lock()
	defer r.mu.Unlock()
	interval := r.own.state.IntervalSeconds
	r.change(func(s *state) { v = c.apply(s) })
	r.unwritten = append(r.unwritten, c)
	// A rejection may cause a pause, together with those of other processes.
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

// shareRetrying records in the background how many requests of the process back off. Only operators need that count,
// and it is renewed each second, so a failure is ignored.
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

// wasLostSince reports whether Redis has begun a new state after t, as it does when an operator resumes the account.
func (r *replica) wasLostSince(t time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lostAt.After(t)
}

// write writes until Redis has everything. It gives up on an account that has expired meanwhile.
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

// writeOnce tries two swaps. The first often fails only because the last reply of Redis is old, and its own reply has
// the current state. If the second fails too, other processes are writing, and the caller backs off. But a pause and
// the last write before Close cannot wait, so those are retried immediately.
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

// addsPause reports whether the process knows of a pause that Redis lacks. Many processes can be rejected at the same
// moment. Once one has written its pause, the others would only prolong it by under a second, which can wait.
func (r *replica) addsPause() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	shared := r.shared.current().Pause
	return r.own.current().Pause > min(2*shared, shared+1)
}

// abandonMerge lets Redis decide again, although the merge has lost its swaps. After an outage all processes merge at
// the same time, and the winners have written about the same. If each kept deciding alone until it won, the fleet's
// rejections would cause ever more swaps.
func (r *replica) abandonMerge() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.needsMerge {
		r.needsMerge = false
		r.unwritten = slices.DeleteFunc(r.unwritten, correction.hasRetryAfterPassed)
		r.adopt(r.shared)
	}
}

// swap writes all that Redis lacks, unless another process has written since the last reply.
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
		own := r.own.current() // it may have granted more meanwhile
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

// isStillUnlisted reports whether Redis has recently shown that a request has to wait behind all listed lines. The own
// copy does not know how many processes are ahead, so without this check one slow reply would let them all send.
func (r *replica) isStillUnlisted(h head) bool {
	const validFor = 3 * time.Second // a second longer than the poll interval, as for a listed line
	s, process := &r.shared.state, r.registry.process
	seconds, _ := s.delay(h, s.ahead(process, h))
	return r.isWaiting && seconds > 0 && s.omits(process) && time.Since(r.shared.at) < validFor
}

// change changes the own copy. States that were returned earlier stay as they are.
func (r *replica) change(change func(*state)) {
	next := r.own.current()
	change(&next)
	r.own = snapshot{state: next, at: time.Now()}
}

// adopt takes over a reply of Redis.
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
