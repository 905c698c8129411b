package locking

import (
	"context"
	"sync"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

const (
	// repeatAfter is how long after the release of a hold the release is sent again. By then, a replica with a shorter
	// lag has either replicated the first release, or has been promoted and receives the second one.
	repeatAfter = 20 * time.Second
	// maxRepeats limits the releases that wait for their repetition on one master, and so their memory. It is enough for
	// 500 holds a second. Further releases are sent only once.
	maxRepeats = 10_000
)

// repeats sends each release of a hold to one master a second time. A failover or a crash can lose a release that Redis
// has confirmed. The hold is then back, and nothing else would free it while its workflow is open. A repetition cannot
// free a later holder, because it deletes only the lock that was granted to its own claim.
//
// One goroutine sends the repetitions one by one, and retries each of them however long the master is unavailable.
// Manager.Close drops the remaining ones. It does not wait for the goroutine, so a Redis that hangs cannot delay a stop.
//
// The goroutine keeps up with 500 releases a second only if a round trip takes under 2 ms. While one master of a Cluster
// hangs, each repetition for that master delays the others by about 4 s.
type repeats struct {
	closing context.Context // canceled by Manager.Close
	delay   time.Duration   // repeatAfter, except in tests
	release func(ctx context.Context, keys []string) error

	mu      sync.Mutex
	pending []repeat // the queue of releases to repeat; sendAll runs as long as it is not empty
}

// repeat is one release that has to be sent again.
type repeat struct {
	keys []string // for releaseHold
	due  time.Time
}

func newRepeats(closing context.Context, m *master) *repeats {
	return &repeats{closing: closing, delay: repeatAfter, release: func(ctx context.Context, keys []string) error {
		_, err := releaseHold(ctx, m, keys)
		return err
	}}
}

// add schedules the repetition of a release that the master has just confirmed.
func (r *repeats) add(keys []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.pending) == maxRepeats {
		return
	}
	r.pending = append(r.pending, repeat{keys: keys, due: time.Now().Add(r.delay)})
	if len(r.pending) == 1 {
		go r.sendAll(r.pending[0])
	}
}

// sendAll sends repetitions until none is pending, or the Manager closes.
func (r *repeats) sendAll(next repeat) {
	for hasNext := true; hasNext; {
		backoff.Sleep(r.closing, time.Until(next.due))
		if r.closing.Err() != nil {
			return
		}
		ctx, cancel := context.WithTimeout(r.closing, opTimeout)
		mustRetry := rediserr.MayBeTransient(r.release(ctx, next.keys))
		cancel()
		if mustRetry {
			backoff.Sleep(r.closing, backoff.Jitter(retryEvery))
		}
		next, hasNext = r.advance(mustRetry)
	}
}

// advance removes the first repetition, and returns the next one. A repetition that must be retried moves to the end,
// because other servers of a Cluster may be available.
func (r *repeats) advance(mustRetry bool) (next repeat, hasNext bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if mustRetry {
		r.pending = append(r.pending, r.pending[0])
	}
	r.pending = r.pending[1:]
	if len(r.pending) == 0 {
		r.pending = nil
		return repeat{}, false
	}
	return r.pending[0], true
}
