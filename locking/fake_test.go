package locking

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/compozy/temporal-redis/internal/keys"
)

// inVirtualTime runs a parallel test in a synctest bubble, with a Manager on fake masters.
func inVirtualTime(t *testing.T, test func(t *testing.T, fake *fakeMasters, m *Manager)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		fake := newFake()
		test(t, fake, fake.manager(t, Options{}))
	})
}

// fault is what goes wrong with one call to the fake masters.
type fault int

const (
	none      fault = iota
	lostCall        // not executed; the caller gets errOutage
	lostReply       // executed; the caller gets errOutage
	hangs           // not executed; the call returns when its context ends
	denied          // not executed; the caller gets errDenied
)

var (
	errOutage = wrap("fake", io.EOF)
	errDenied = wrap("fake", replyError("NOPERM this user has no permissions to run the 'evalsha' command"))
)

// fakeMasters keep locks in memory. Locks expire by time.Now, which is virtual in most tests.
type fakeMasters struct {
	started time.Time
	clock   skewedClock   // of the Managers
	wakeUps chan struct{} // a send wakes one waiter

	quarantine time.Duration // for how long after started they grant no locks

	mu      sync.Mutex
	locks   map[string]*fakeState
	calls   map[string][]time.Duration      // by operation: times since started
	faults  map[string]func(call int) fault // by operation; calls count from 1
	latency map[string]time.Duration        // by operation: delay of the reply, even after the context ended
}

// fakeState is what the masters store for one resource.
type fakeState struct {
	holder  string // token
	expires time.Time
	fence   uint64
}

func newFake() *fakeMasters {
	return &fakeMasters{
		started: time.Now(),
		wakeUps: make(chan struct{}),
		locks:   make(map[string]*fakeState),
		calls:   make(map[string][]time.Duration),
		faults:  make(map[string]func(int) fault),
		latency: make(map[string]time.Duration),
	}
}

// manager returns another Manager on the masters, and closes it at the end of the test.
func (f *fakeMasters) manager(t *testing.T, opts Options) *Manager {
	t.Helper()
	m, err := newManager(f, f.clock.now, quiet(opts))
	must(t, err)
	closeLater(t, m)
	return m
}

// call records an operation, and runs do unless a fault prevents it.
func (f *fakeMasters) call(ctx context.Context, operation string, do func() error) error {
	if ctx.Err() != nil {
		return wrap("fake", ctx.Err())
	}
	injected := f.record(operation)
	switch injected {
	case none, lostReply:
	case lostCall:
		return errOutage
	case denied:
		return errDenied
	case hangs:
		<-ctx.Done()
		return wrap("fake", ctx.Err())
	}

	f.mu.Lock()
	err := do()
	latency := f.latency[operation]
	f.mu.Unlock()
	pause(latency)
	if injected == lostReply {
		return errOutage
	}
	return err
}

// record records a call of an operation, and returns its fault.
func (f *fakeMasters) record(operation string) fault {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.calls[operation] = append(f.calls[operation], time.Since(f.started))
	faultOf := f.faults[operation]
	if faultOf == nil {
		return none
	}
	return faultOf(len(f.calls[operation]))
}

func (f *fakeMasters) lock(c claim) lock {
	k := c.keys
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.locks[k.lock] == nil {
		f.locks[k.lock] = new(fakeState)
	}
	return &fakeLock{fakeMasters: f, state: f.locks[k.lock], token: newToken()}
}

// fakeLock is the lock of one token on fake masters.
type fakeLock struct {
	*fakeMasters
	state *fakeState
	token string
}

func (l *fakeLock) obtain(ctx context.Context, ttl time.Duration) (fence uint64, err error) {
	err = l.call(ctx, "obtain", func() error {
		s := l.state
		if left := l.quarantine - time.Since(l.started); left > 0 {
			return &refusal{grantsIn: left}
		}
		if s.held() && s.holder != l.token {
			return new(refusal)
		}
		s.fence++
		s.holder = l.token
		s.expires = time.Now().Add(ttl)
		fence = s.fence
		return nil
	})
	return fence, err
}

func (*fakeLock) takenPermits() []int { return nil }

func (l *fakeLock) undo() {
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), opTimeout)
		defer cancel()
		_ = l.call(ctx, "undo", l.delete)
	}()
}

func (l *fakeLock) renew(ctx context.Context, ttl time.Duration) error {
	return l.call(ctx, "renew", func() error {
		if !l.owns() {
			return errGone
		}
		l.state.expires = time.Now().Add(ttl)
		return nil
	})
}

func (l *fakeLock) release(ctx context.Context) error { return l.call(ctx, "release", l.delete) }

func (l *fakeLock) delete() error {
	if !l.owns() {
		return errGone
	}
	l.state.expires = time.Time{}
	return nil
}

func (*fakeLock) follows(heldLock) bool { return false }

func (l *fakeLock) owns() bool { return l.state.held() && l.state.holder == l.token }

func (s *fakeState) held() bool { return time.Now().Before(s.expires) }

// wait returns a wake-up only if the test sends one.
func (f *fakeMasters) wait(ctx context.Context, _ waiter, atMost time.Duration) (permit int, woken bool) {
	select {
	case <-f.wakeUps:
		return 0, true
	case <-time.After(atMost):
	case <-ctx.Done():
	}
	return 0, false
}

func (*fakeMasters) checkIn(_ context.Context, _ waiter, e listEntry, _ time.Duration) (checkInReply, error) {
	return checkInReply{entry: e}, nil
}

func (*fakeMasters) checkOut(waiter, listEntry) {}

func (*fakeMasters) raise(context.Context, lockKeys, uint64) error { return nil }

func (*fakeMasters) list(context.Context, keys.Space) ([]Held, error) { return nil, nil }

func (*fakeMasters) forceRelease(context.Context, lockKeys, string) error { return nil }

func (*fakeMasters) grantsIn(context.Context) ([]time.Duration, error) { return nil, nil }

// remainingTTL returns how long a resource stays locked without a renewal, or 0 if it is free.
func (f *fakeMasters) remainingTTL(m *Manager, resource string) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	state := f.locks[keysOf(m.space, resource, noPermit).lock]
	return max(time.Until(state.expires), 0)
}

// flush deletes all locks, as FLUSHALL does.
func (f *fakeMasters) flush() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, state := range f.locks {
		state.expires = time.Time{}
	}
}

// deleteLock deletes the lock of one resource.
func (f *fakeMasters) deleteLock(m *Manager, resource string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.locks[keysOf(m.space, resource, noPermit).lock].expires = time.Time{}
}

func (f *fakeMasters) count(operation string) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.calls[operation])
}

// inject sets the fault of each later call of an operation.
func (f *fakeMasters) inject(operation string, faults func(call int) fault) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.faults[operation] = faults
}

func always(f fault) func(int) fault { return func(int) fault { return f } }

// firstCalls injects a fault into the first n calls.
func firstCalls(n int, f fault) func(int) fault {
	return func(call int) fault {
		if call <= n {
			return f
		}
		return none
	}
}

// skewedClock is the system clock with a wall clock that a test can set.
type skewedClock struct{ skew atomic.Int64 }

// setWallAhead sets how far the wall clock is ahead of the monotonic one.
func (c *skewedClock) setWallAhead(d time.Duration) { c.skew.Store(int64(d)) }

func (c *skewedClock) now() instant {
	i := systemClock()
	i.wall = i.wall.Add(time.Duration(c.skew.Load()))
	return i
}

// pause waits for d, which takes no real time in a synctest bubble.
func pause(d time.Duration) { <-time.After(d) }

// awaitEnd waits until ctx ends. Two minutes are more than any test needs in virtual time.
func awaitEnd(t *testing.T, ctx context.Context) {
	t.Helper()
	select {
	case <-ctx.Done():
	case <-time.After(2 * time.Minute):
		t.Fatal("the context did not end")
	}
}
