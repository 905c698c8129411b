package locking

import (
	"context"
	"sync"
	"time"

	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// maxLeftovers limits how many unconfirmed releases are retried for one master. Further locks are left to expire. The
// earliest locks matter most, because their requests were in flight when the master stopped responding.
const maxLeftovers = 10_000

// leftovers are the locks whose release one master has not confirmed. One goroutine releases them one by one, until
// the master has confirmed all or the Manager closes. So an unavailable master gets one request at a time, no
// matter how many leases end.
type leftovers struct {
	*background
	mu    sync.Mutex
	locks []*leftover  // the queue of locks to release; releaseAll runs as long as it is not empty
	ids   map[any]bool // the ids of the entries in locks
}

// leftover is a lock or hold whose release has to be retried.
type leftover struct {
	id      any
	release func(context.Context) error
}

// add adds a lock, unless one with that id is there already.
func (o *leftovers) add(id any, release func(context.Context) error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.locks) == maxLeftovers || o.ids[id] {
		return
	}
	l := &leftover{id: id, release: release}
	o.ids[id] = true
	o.locks = append(o.locks, l)
	if len(o.locks) == 1 {
		o.tasks.Go(func() { o.releaseAll(l) })
	}
}

// releaseAll is the goroutine that releases the leftovers.
func (o *leftovers) releaseAll(first *leftover) {
	pause := firstDelay
	l := first
	for l != nil && o.closing.Err() == nil {
		sent := time.Now()
		err := releaseLeftover(l)
		if rediserr.MayBeTransient(err) {
			// Retry immediately after a timeout, so that a request is already pending when a stopped master
			// resumes.
			backoff.Sleep(o.closing, backoff.Jitter(pause)-time.Since(sent))
			pause = min(2*pause, retryEvery)
			l = o.postponeFirst()
		} else {
			l, pause = o.removeFirst(), firstDelay
		}
	}
}

func releaseLeftover(l *leftover) error {
	ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
	defer cancel()
	return l.release(ctx)
}

// postponeFirst moves the first lock to the end, because other servers of a Cluster may be available. It returns
// the new first one.
func (o *leftovers) postponeFirst() *leftover {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.locks = append(o.locks[1:], o.locks[0])
	return o.locks[0]
}

// removeFirst removes the first lock. It returns the new first one, or nil.
func (o *leftovers) removeFirst() *leftover {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.ids, o.locks[0].id)
	o.locks = o.locks[1:]
	if len(o.locks) == 0 {
		o.locks = nil
		return nil
	}
	return o.locks[0]
}
