package compozy_test

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/compozy"
	"github.com/compozy/temporal-redis/locking"
)

// hostLock and hostLockManager are Compozy's cache.Lock and cache.LockManager under other
// names.
type hostLock interface {
	Release(ctx context.Context) error
	Refresh(ctx context.Context) error
	Resource() string
	IsHeld() bool
}

type hostLockManager interface {
	Acquire(ctx context.Context, resource string, ttl time.Duration) (hostLock, error)
}

var (
	_ hostLockManager = (*compozy.LockManager[hostLock])(nil)
	_ compozy.Leases  = (*locking.Manager)(nil)
)

func newLocks(t *testing.T, client redis.UniversalClient, o compozy.LockOptions) hostLockManager {
	t.Helper()
	m, err := locking.New(client, locking.Options{
		Namespace: "temporal-redis", Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry(),
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close(context.Background()) })
	return compozy.NewLockManager[hostLock](m, o)
}

func TestLockManager_behaves_like_Compozys(t *testing.T) {
	t.Parallel()
	_, conn := newStore(t)
	ctx := t.Context()
	hostErr := errors.New("another text")
	one := newLocks(t, conn.Client(), compozy.LockOptions{})
	other := newLocks(t, conn.Client(), compozy.LockOptions{NotAcquired: hostErr})

	acquiring, stop := context.WithCancel(ctx)
	lock, err := one.Acquire(acquiring, "r", 0)
	stop() // like Compozy's lock, this one does not depend on the context
	if err != nil || lock.Resource() != "r" || !lock.IsHeld() {
		t.Fatalf("got %v, %v; want a held lock of r", lock, err)
	}
	_, err = other.Acquire(ctx, "r", time.Minute)
	for _, want := range []error{compozy.ErrLockNotAcquired, locking.ErrNotAcquired, hostErr} {
		if !errors.Is(err, want) {
			t.Errorf("got %v for a held lock; want %v", err, want)
		}
	}
	wantErrorText(t, err, "lock could not be acquired")

	must(t, lock.Refresh(ctx))
	if !lock.IsHeld() {
		t.Error("IsHeld after Refresh: got false; want true")
	}
	must(t, lock.Release(ctx))
	if lock.IsHeld() {
		t.Error("IsHeld after Release: got true; want false")
	}

	for name, do := range map[string]func(context.Context) error{"Release": lock.Release, "Refresh": lock.Refresh} {
		err := do(ctx)
		if !errors.Is(err, compozy.ErrLockNotHeld) || errors.Is(err, context.Canceled) || err.Error() != "lock is not currently held" {
			t.Errorf("%s after Release: got %v; want ErrLockNotHeld with its text, and no cancellation", name, err)
		}
	}

	next, err := other.Acquire(ctx, "r", time.Minute)
	must(t, err)
	must(t, next.Release(ctx))
}

// Compozy declares these errors, with the same texts, in engine/infra/cache/lock_manager.go.
var (
	errHostNotAcquired = errors.New("lock could not be acquired")
	errHostNotHeld     = errors.New("lock is not currently held")
	errHostNotOwned    = errors.New("lock is not owned by this instance")
)

func TestErrors_match_Compozys_by_their_text(t *testing.T) {
	t.Parallel()
	_, conn := newStore(t)
	notOwned := errors.New("host")
	ctx := t.Context()
	locks := newLocks(t, conn.Client(), compozy.LockOptions{NotOwned: notOwned})
	acquire := func(resource string) hostLock {
		lock, err := locks.Acquire(ctx, resource, 0)
		must(t, err)
		return lock
	}
	released, lost, alsoLost := acquire("released"), acquire("lost"), acquire("also lost")
	_, refused := locks.Acquire(ctx, "released", 0)
	must(t, released.Release(ctx))
	must(t, conn.Client().FlushAll(ctx).Err())
	hosts := []error{errHostNotAcquired, errHostNotHeld, errHostNotOwned}
	for _, test := range []struct {
		err  error
		host error
		ours error
	}{
		{refused, errHostNotAcquired, compozy.ErrLockNotAcquired},
		{released.Release(ctx), errHostNotHeld, compozy.ErrLockNotHeld},
		{lost.Release(ctx), errHostNotOwned, compozy.ErrLockNotOwned},
		{alsoLost.Refresh(ctx), errHostNotOwned, notOwned},
	} {
		if !errors.Is(test.err, test.ours) || test.err.Error() != test.host.Error() {
			t.Errorf("got %v; want %v with the text %q", test.err, test.ours, test.host)
		}
		for _, host := range hosts {
			want := host.Error() == test.host.Error()
			if got := errors.Is(test.err, host); got != want {
				t.Errorf("%v is %v: got %t; want %t", test.err, host, got, want)
			}
		}
	}
	if lost.IsHeld() || alsoLost.IsHeld() {
		t.Error("IsHeld: got true for a lost lock; want false")
	}
}

// Compozy's tests of its own lock manager use such values.
func TestLockManager_accepts_short_TTLs_and_an_empty_name(t *testing.T) {
	t.Parallel()
	_, conn := newStore(t)
	ctx := t.Context()
	locks := newLocks(t, conn.Client(), compozy.LockOptions{})
	for _, ttl := range []time.Duration{time.Microsecond, 10 * time.Millisecond, time.Second - time.Microsecond} {
		lock, err := locks.Acquire(ctx, ttl.String(), ttl)
		if err != nil {
			t.Errorf("TTL %v: got %v", ttl, err)
			continue
		}
		_ = lock.Release(ctx) // on a slow machine the lock may have expired
	}
	lock, err := locks.Acquire(ctx, "", 0)
	if err != nil {
		t.Fatalf("empty name: got %v", err)
	}
	if name := lock.Resource(); name != "" {
		t.Errorf("got the name %q; want an empty one", name)
	}
	if _, err := locks.Acquire(ctx, "", 0); !errors.Is(err, compozy.ErrLockNotAcquired) {
		t.Errorf("second owner: got %v; want ErrLockNotAcquired", err)
	}
	if err := lock.Release(ctx); err != nil {
		t.Error(err)
	}
}

func TestLockManager_rejects_invalid_arguments(t *testing.T) {
	t.Parallel()
	_, conn := newStore(t)
	locks := newLocks(t, conn.Client(), compozy.LockOptions{})
	if _, err := locks.Acquire(t.Context(), "r", -time.Second); !errors.Is(err, locking.ErrInvalidOptions) {
		t.Errorf("TTL -1 s: got %v; want ErrInvalidOptions", err)
	}
	if _, err := locks.Acquire(nil, "r", 0); err == nil { //nolint:staticcheck // Compozy's manager rejects nil too
		t.Error("got no error for a nil context")
	}
	for name, construct := range map[string]func(){
		"no leases":       func() { compozy.NewLockManager[hostLock](nil, compozy.LockOptions{}) },
		"wrong interface": func() { compozy.NewLockManager[interface{ Unlock() }](new(locking.Manager), compozy.LockOptions{}) },
	} {
		if !panics(construct) {
			t.Errorf("%s: got no panic", name)
		}
	}
}

func panics(call func()) (panicked bool) {
	defer func() { panicked = recover() != nil }()
	call()
	return false
}

// Compozy locks a memory for minutes while it flushes it. With lock masters, that is longer than the default quarantine.
func TestLockManager_accepts_a_TTL_above_the_quarantine(t *testing.T) {
	t.Parallel()
	for masters, wantTTL := range map[int]time.Duration{1: 5 * time.Minute, 3: locking.DefaultTTL} {
		var clients []redis.UniversalClient
		for range masters {
			_, conn := newStore(t)
			clients = append(clients, conn.Client())
		}
		m, err := locking.NewQuorum(clients, locking.Options{
			Namespace: "temporal-redis", Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry(),
		})
		must(t, err)
		t.Cleanup(func() { _ = m.Close(context.Background()) })
		locks := compozy.NewLockManager[*compozy.Lock](m, compozy.LockOptions{})

		lock, err := locks.Acquire(t.Context(), "flush", 5*time.Minute)
		must(t, err)
		if got := time.Until(lock.Lease().Deadline()); got > wantTTL || got < wantTTL/2 {
			t.Errorf("%d masters: the lease lasts for %v; want about %v", masters, got, wantTTL)
		}
		if _, err := locks.Acquire(t.Context(), "flush", 5*time.Minute); !errors.Is(err, compozy.ErrLockNotAcquired) {
			t.Errorf("%d masters: got %v for a held lock; want ErrLockNotAcquired", masters, err)
		}
	}
}
