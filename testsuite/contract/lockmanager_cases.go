package contract

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/compozy/temporal-redis/locking"
)

func grantsFree(tb testing.TB, b LockManagerBackend) {
	m := b.open(tb)
	for _, resource := range []string{"default/wf-1", "a", "a:b", "a%3Ab", "a/b", "{a}", "a\nb", "ä", "*", strings.Repeat("x", 1024)} {
		lease := m.acquire(resource, locking.WithWait(0))
		defer release(tb, lease)
		if lease.Resource() != resource || lease.Fence() == 0 || lease.Err() != nil || time.Until(lease.Deadline()) > shortLeases.TTL {
			tb.Errorf("got a lease of %.40q until %v with the fence %d, %v", lease.Resource(), lease.Deadline(), lease.Fence(), lease.Err())
		}
	}
}

func rejectsAfterWaitTimeout(tb testing.TB, b LockManagerBackend) {
	const wait = 150 * time.Millisecond
	one, other := b.open(tb), b.open(tb)
	lease := one.acquire("r")
	one.wantHeld()
	start := time.Now()
	_, err := other.Acquire(tb.Context(), "r", locking.WithWait(wait))
	wantErr(tb, "acquire", err, locking.ErrNotAcquired)
	if waited := time.Since(start); waited < wait {
		tb.Fatalf("got a wait of %s; want at least %s", waited, wait)
	}
	release(tb, lease)
	release(tb, other.acquire("r", locking.WithWait(0)))
}

func servesWaiters(tb testing.TB, b LockManagerBackend) {
	m := b.open(tb)
	for _, test := range []struct {
		holder  testLocker
		waiters int
	}{{m, 5}, {b.open(tb), 1}} {
		lease := test.holder.acquire("r")
		order := make(chan int, test.waiters)
		var done sync.WaitGroup
		for i := range test.waiters {
			waiting := make(chan struct{})
			signalWaiting := sync.OnceFunc(func() { close(waiting) })
			done.Go(func() {
				defer signalWaiting()
				next, err := m.Acquire(tb.Context(), "r", locking.WithWaitCallback(func(locking.Waiting) { signalWaiting() }))
				order <- i
				if err == nil {
					err = next.Release(context.Background())
				}
				if err != nil {
					tb.Errorf("waiter %d: %v", i, err)
				}
			})
			<-waiting
		}
		release(tb, lease)
		done.Wait()
		for want := range test.waiters {
			wantEqual(tb, "waiter who got the lock", <-order, want)
		}
	}
}

func reportsWhetherGrantFollows(tb testing.TB, b LockManagerBackend) {
	one, other := b.open(tb), b.open(tb)
	first := one.acquire("r")
	other.wantHeld()
	release(tb, first)
	second := one.acquire("r")
	if !second.Follows(first) && !b.MayMissFollowers {
		tb.Error("Follows counts a failed attempt as a grant in between")
	}
	release(tb, second)
	release(tb, other.acquire("r"))
	third := one.acquire("r")
	if third.Follows(second) {
		tb.Error("Follows is true despite a grant in between")
	}
	release(tb, third)
}

func renewsUntilRelease(tb testing.TB, b LockManagerBackend) {
	one, other := b.open(tb), b.open(tb)
	ctx, cancel := context.WithCancel(tb.Context())
	first, err := one.Acquire(ctx, "r")
	must(tb, err)
	cancel() // ends neither the lease nor its renewals
	bound, unbind := first.Bind(tb.Context())
	defer unbind()
	last := first.Deadline()
	await(tb, "the lease to be renewed", func() bool { return first.Deadline().After(last) })
	other.wantHeld()
	must(tb, errors.Join(first.Err(), bound.Err()))

	must(tb, first.Release(ctx))
	<-bound.Done()
	wantErr(tb, "cause", context.Cause(first.Context()), context.Canceled, locking.ErrLost)
	second := other.acquire("r", locking.WithWait(0))
	release(tb, first) // must not release the second lock
	one.wantHeld()
	release(tb, second)
}

func endsWhenLockIsDeleted(tb testing.TB, b LockManagerBackend) {
	if b.Flush == nil {
		return
	}
	m := b.open(tb)
	lease := m.acquire("r")
	b.Flush(tb)
	<-lease.Context().Done()
	wantErr(tb, "cause", context.Cause(lease.Context()), locking.ErrLost)
	wantErr(tb, "release", lease.Release(tb.Context()), locking.ErrNotHeld)
	next := m.acquire("r")
	if next.Fence() <= lease.Fence() || next.Follows(lease) {
		tb.Errorf("got fence %d after %d; want a higher one, without Follows", next.Fence(), lease.Fence())
	}
	release(tb, next)
}

func limitsLeases(tb testing.TB, b LockManagerBackend) {
	one, other := b.open(tb), b.open(tb)
	limit := locking.WithPlaces(2)
	first, second := one.acquire("r", limit), other.acquire("r", limit)
	_, err := one.Acquire(tb.Context(), "r", limit, locking.WithWait(0))
	wantErr(tb, "acquire of a third place", err, locking.ErrNotAcquired)
	release(tb, one.acquire("r", locking.WithWait(0))) // the lock of that name is free
	release(tb, second)
	third := one.acquire("r", limit)
	wantEqual(tb, "place after a release", third.Place(), second.Place())
	release(tb, first)
	release(tb, third)
}

func excludesOthers(tb testing.TB, b LockManagerBackend) {
	must(tb, runContenders(tb.Context(), func() locking.LockManager { return b.Open(tb, shortLeases) }))
}

// runContenders runs 16 goroutines on 4 managers, each of which locks the same resource 10 times.
// It returns an error if the lock had two holders at a time.
func runContenders(ctx context.Context, open func() locking.LockManager) error {
	const managers, each, rounds = 4, 4, 10
	var (
		section Exclusion
		all     sync.WaitGroup
		errs    = make(chan error, managers*each)
	)
	for range managers {
		m := open()
		for range each {
			all.Go(func() {
				for range rounds {
					if err := acquireOnce(ctx, m, &section); err != nil {
						errs <- err
						return
					}
				}
			})
		}
	}
	all.Wait()
	close(errs)
	if err := errors.Join(section.Err(), <-errs); err != nil {
		return err
	}
	if got := section.Visits(); got != managers*each*rounds {
		return fmt.Errorf("got %d critical sections; want %d", got, managers*each*rounds)
	}
	return nil
}

func acquireOnce(ctx context.Context, m locking.LockManager, section *Exclusion) error {
	lease, err := m.Acquire(ctx, "r")
	if err != nil {
		return err
	}
	section.Enter(lease.Fence())
	<-time.After(time.Millisecond) // gives others time to enter, if the lock is faulty
	section.Leave()
	return lease.Release(ctx)
}
