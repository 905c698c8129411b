package accounts

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"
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
	isSlow   atomic.Bool // the last take has needed over slowTake

	mu         sync.Mutex
	own        snapshot     // the last that Redis has returned, with all that the process has learned since
	shared     snapshot     // the last that Redis has returned
	unwritten  []correction // own has them, and Redis does not
	needsMerge bool         // own has changes that only a merge brings into Redis
	isWriting  bool
	lostAt     time.Time // when it last found that Redis had begun a new state
}

func newReplica(r *Registry, k key) *replica {
	initial := snapshot{state: newState(k), at: time.Now()}
	return &replica{registry: r, key: k, own: initial, shared: initial}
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
			return isGranted, reply.state
		}
	}

	r.mu.Lock()
	defer r.mu.Unlock()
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
	r.change(func(s *state) { v = c.apply(s) })
	r.unwritten = append(r.unwritten, c)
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
	for isWriting := true; isWriting; {
		err := r.writeOnce()
		r.registry.note(err)
		mayContinue := true
		if err == nil {
			r.registry.sleep(minWriteInterval)
		} else {
			mayContinue = r.registry.awaitRetry()
		}

		r.mu.Lock()
		hasMore := r.needsMerge || len(r.unwritten) > 0
		isWriting = mayContinue && hasMore && time.Since(r.own.at) < idleTTL
		r.isWriting = isWriting
		r.mu.Unlock()
	}
}

// writeOnce repeats a swap until no other swap has come in between.
func (r *replica) writeOnce() error {
	ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
	defer cancel()
	for {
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
		r.mu.Unlock()
		if err != nil || isSwapped {
			return err
		}
	}
}

func applyAll(corrections []correction, s *state) {
	for _, c := range corrections {
		c.apply(s)
	}
}

// The callers of the methods below hold the mutex.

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
