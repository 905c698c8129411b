package locking

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/bsm/redislock"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/internal/connection/rediserr"
)

// releaseNowOrLater releases the lock. If the master does not confirm that, it repeats the release in the
// background.
func (l *masterLock) releaseNowOrLater(ctx context.Context, wake bool) error {
	err := l.release(ctx, wake)
	if mayPass(err) {
		l.leftovers.add(l)
	}
	return err
}

// release deletes the lock, and wakes a waiter in the same round trip if wake is true. It returns
// errGone if the master did not have the lock.
func (l *masterLock) release(ctx context.Context, wake bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = true
	if l.granted == nil && l.unanswered {
		// The master may have executed the request, even long after it timed out. redislock releases only
		// what it has seen granted, and it grants again to the same token.
		if err := l.take(ctx, "", MinTTL, nil); err != nil {
			return wrap("locking: release", err)
		}
	}
	if l.granted == nil {
		if wake { // other masters may have granted the lock, and its waiters block on this one
			l.sendWakeUp(l.keys.queue, l.keys.place)
		}
		return errGone
	}

	l.scripts = l.newScripter(nil)
	l.scripts.noRetry = true // a second try after a lost reply would find no lock, as if the lease had been lost
	if wake {
		l.scripts.behind = func(pipe redis.Pipeliner) { addWakeUp(ctx, pipe, l.keys.queue, l.keys.place) }
	}
	err := l.granted.Release(ctx)
	switch {
	case errors.Is(err, redislock.ErrLockNotHeld) && l.freed:
		return nil
	case errors.Is(err, redislock.ErrLockNotHeld):
		l.noteLoss()
		return errGone
	case err == nil, rediserr.MayHaveRun(err):
		l.freed = true
	}
	return wrap("locking: release", err)
}

// maxLeftovers bounds the leftovers of a master. Further locks end by their TTL. The first ones matter most:
// their requests were on the way when the master stopped.
const maxLeftovers = 10_000

// leftovers are the locks whose release one master has not confirmed. One goroutine releases them in turn,
// until the master has confirmed all or the Manager closes. So a master that is away gets one request at a
// time, however many leases end meanwhile.
type leftovers struct {
	*background
	mu    sync.Mutex
	locks []*masterLock // the goroutine runs while there are any, and releases the first
}

func (o *leftovers) add(l *masterLock) {
	if l.isLeftover.Swap(true) {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.locks) == maxLeftovers {
		return
	}
	o.locks = append(o.locks, l)
	if len(o.locks) == 1 {
		o.tasks.Go(func() { o.releaseAll(l) })
	}
}

func (o *leftovers) releaseAll(first *masterLock) {
	pause := firstPause
	for l := first; l != nil && o.closing.Err() == nil; {
		sent := time.Now()
		ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
		failed := mayPass(l.release(ctx, true))
		cancel()
		if failed {
			// No pause follows a time-out, so that a request is waiting when a stopped master goes on.
			_ = sleep(o.closing, jitter(pause)-time.Since(sent))
			pause = min(2*pause, retryEvery)
		}
		l = o.next(failed)
	}
}

// next removes the first lock, or moves it to the end: other servers of a Cluster may answer. It returns the
// new first one, or nil.
func (o *leftovers) next(keepFirst bool) *masterLock {
	o.mu.Lock()
	defer o.mu.Unlock()
	if keepFirst {
		o.locks = append(o.locks, o.locks[0])
	}
	o.locks = o.locks[1:]
	if len(o.locks) == 0 {
		o.locks = nil
		return nil
	}
	return o.locks[0]
}
