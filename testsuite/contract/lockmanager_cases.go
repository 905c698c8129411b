package contract

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/internal/testinfra"
	"github.com/compozy/temporal-redis/locking"
)

func grantsFree(tb testing.TB, b LockManagerBackend) {
	m := b.open(tb)
	for _, resource := range []string{"default/wf-1", "a", "a:b", "a%3Ab", "a/b", "{a}", "a\nb", "ä", "*", strings.Repeat("x", 1024)} {
		lease := m.acquire(resource, noWait)
		defer release(tb, lease)
		must(tb, lease.Err())
		wantEqual(tb, "resource", lease.Resource(), resource)
		if lease.Fence() == 0 {
			tb.Errorf("%.40q: got fencing token 0; want a higher one", resource)
		}
		if left := time.Until(lease.Deadline()); left > longTTL {
			tb.Errorf("%.40q: got a lease for %v; want at most the TTL, %v", resource, left, longTTL)
		}
	}
}

func rejectsAfterWaitTimeout(tb testing.TB, b LockManagerBackend) {
	const wait = 150 * time.Millisecond
	one, other := b.open(tb), b.open(tb)
	lease := one.acquire("r")
	one.wantNotAcquired()

	start := time.Now()
	_, err := other.Acquire(tb.Context(), "r", locking.WithWait(wait))
	wantErr(tb, "acquire", err, locking.ErrNotAcquired)
	if waited := time.Since(start); waited < wait {
		tb.Fatalf("got a wait of %s; want at least %s", waited, wait)
	}

	release(tb, lease)
	release(tb, other.acquire("r", noWait))
}

func servesWaiters(tb testing.TB, b LockManagerBackend) {
	m := b.open(tb)
	for _, test := range []struct {
		holder  testLocker
		waiters int
	}{
		{holder: m, waiters: 5},
		{holder: b.open(tb), waiters: 1},
	} {
		lease := test.holder.acquire("r")
		order := make(chan int, test.waiters)
		var results []<-chan error
		for i := range test.waiters {
			results = append(results, m.startWaiter("r", func() { order <- i }))
		}

		release(tb, lease)
		for _, result := range results {
			must(tb, <-result)
		}
		for want := range test.waiters {
			wantEqual(tb, "waiter who got the lock", <-order, want)
		}
	}
}

func reportsWhetherGrantFollows(tb testing.TB, b LockManagerBackend) {
	one, other := b.open(tb), b.open(tb)
	first := one.acquire("r")
	other.wantNotAcquired()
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
	cancel() // cancels neither the lease nor its renewals
	bound, unbind := first.Bind(tb.Context())
	defer unbind()

	last := first.Deadline()
	testinfra.Eventually(tb, "the lease is renewed", func() bool { return first.Deadline().After(last) })
	other.wantNotAcquired()
	must(tb, errors.Join(first.Err(), bound.Err()))

	must(tb, first.Release(ctx))
	<-bound.Done()
	cause := context.Cause(first.Context())
	wantErr(tb, "cause", cause, context.Canceled)
	if errors.Is(cause, locking.ErrLost) {
		tb.Fatalf("got the cause %v after a release; want no ErrLost", cause)
	}

	second := other.acquire("r", noWait)
	release(tb, first) // must not release the second lock
	one.wantNotAcquired()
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
		tb.Errorf("got fencing token %d after %d; want a higher one, without Follows", next.Fence(), lease.Fence())
	}
	release(tb, next)
}

func limitsLeases(tb testing.TB, b LockManagerBackend) {
	one, other := b.open(tb), b.open(tb)
	limit := locking.WithPlaces(2)
	first, second := one.acquire("r", limit), other.acquire("r", limit)
	one.wantNotAcquired(limit)
	release(tb, one.acquire("r", noWait)) // the lock of that name is free

	release(tb, second)
	third := one.acquire("r", limit)
	wantEqual(tb, "permit after a release", third.Place(), second.Place())
	release(tb, first)
	release(tb, third)
}

func excludesOthers(tb testing.TB, b LockManagerBackend) {
	open := func() locking.LockManager { return b.open(tb).LockManager }
	must(tb, runContenders(tb.Context(), open))
}

// runContenders lets several goroutines on each of several managers lock the same resource again
// and again. It returns an error if the lock had two holders at a time, or if a fencing token did
// not increase.
func runContenders(ctx context.Context, open func() locking.LockManager) error {
	const managers, contendersPerManager, rounds = 4, 4, 10
	var section Exclusion
	var contenders errgroup.Group
	for range managers {
		m := open()
		for range contendersPerManager {
			contenders.Go(func() error { return visit(ctx, m, &section, rounds) })
		}
	}
	err := contenders.Wait()
	if err != nil || section.Err() != nil {
		return errors.Join(section.Err(), err)
	}

	const want = managers * contendersPerManager * rounds
	if got := section.Visits(); got != want {
		return fmt.Errorf("got %d critical sections; want %d", got, want)
	}
	return nil
}

// visit enters the critical section a number of times, each under a new lease.
func visit(ctx context.Context, m locking.LockManager, section *Exclusion, times int) error {
	for range times {
		lease, err := m.Acquire(ctx, "r")
		if err != nil {
			return err
		}
		section.Enter(lease.Fence())
		<-time.After(time.Millisecond) // gives others time to enter, if the lock is faulty
		section.Leave()
		if err := lease.Release(ctx); err != nil {
			return err
		}
	}
	return nil
}
