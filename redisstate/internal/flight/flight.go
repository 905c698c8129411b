// Package flight shares one load of a value between all callers that request it concurrently, like
// golang.org/x/sync/singleflight, but with contexts, and without letting one load that hangs block a key.
//
// A load takes new callers for 5 s. The next caller starts a second load beside it, which takes callers for 10 s, and so
// on up to a minute. The first load that succeeds serves all callers of the key, and an error goes only to the load's own
// callers. So a query of 40 s is sent four times, at 0, 5, 15 and 35 s, and everybody has the value after 40 s. At most
// three loads of a key run at a time: a fourth replaces the third, and takes over its callers.
//
// A caller whose context is done stops waiting immediately. The loads of a key are canceled when one of them has
// succeeded, or when the key has no callers left. Of the loads whose own callers have left, only the oldest and the newest
// go on.
//
// Not for caching: a value is forgotten when its load ends.
package flight

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"sync"
	"time"
)

const (
	// minJoinWindow and maxJoinWindow bound how long a load takes new callers.
	minJoinWindow = 5 * time.Second
	maxJoinWindow = time.Minute
	// maxLoads keeps one key from using up a database's connections. A pool of pgx has at least four by default.
	maxLoads = 3
	// maxAbandonedAge is the age at which the oldest load is canceled if only the callers of other loads still wait.
	maxAbandonedAge = 5 * time.Minute
)

// ErrSuperseded is the cause with which a load is canceled in favor of another one.
var ErrSuperseded = errors.New("another load of the key serves the callers")

// ErrWillRetry is for the cause of a caller's context. The oldest load of the key then goes on for a while, so that a
// retry does not start from the beginning.
var ErrWillRetry = errors.New("the caller will request the key again")

// Group holds the loads that are in flight. Set the exported fields before the first use. A Group
// is safe for concurrent use.
type Group[K comparable, V any] struct {
	Op         string       // the operation, for errors and logs
	ErrAborted error        // the result of a load that panicked or called runtime.Goexit
	Log        *slog.Logger // receives panics

	mu     sync.Mutex
	calls  map[K][]*call[V] // oldest first
	closed bool
}

// call is one load.
type call[V any] struct {
	*future[V] // shared with the load that it replaced

	started    time.Time
	joinWindow time.Duration
	cancel     context.CancelCauseFunc
}

// future is what the callers of a load wait for. value and err are set before done is closed.
type future[V any] struct {
	done    chan struct{}
	waiters int // guarded by Group.mu
	value   V
	err     error
}

// Do returns the result of load. It joins a recent load of the same key that is in flight, or starts one
// with a context that has the values of ctx but is not canceled with it. If ctx is done first, Do
// returns ctx's error. After Close it returns ErrAborted.
func (g *Group[K, V]) Do(ctx context.Context, key K, load func(context.Context) (V, error)) (V, error) {
	var none V
	c, open := g.join(ctx, key, load)
	if !open {
		return none, g.ErrAborted
	}
	select {
	case <-c.done:
		return c.value, c.err
	case <-ctx.Done():
		if errors.Is(context.Cause(ctx), ErrWillRetry) {
			g.keepOldest(key, c)
		}
		g.leave(key, c)
		return none, fmt.Errorf("%s: %w", g.Op, ctx.Err())
	}
}

// Close cancels the loads in flight. No new load starts afterward.
func (g *Group[K, V]) Close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed = true
	for _, calls := range g.calls {
		for _, c := range calls {
			c.cancel(nil)
		}
	}
}

// join adds a waiter to the newest load of a key. It starts one if there is none that takes new callers.
func (g *Group[K, V]) join(ctx context.Context, key K, load func(context.Context) (V, error)) (c *call[V], open bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return nil, false
	}
	g.cancelAbandoned(key)
	calls, joinWindow := g.calls[key], minJoinWindow
	if len(calls) > 0 {
		newest := calls[len(calls)-1]
		if time.Since(newest.started) < newest.joinWindow {
			newest.waiters++
			return newest, true
		}
		joinWindow = min(2*newest.joinWindow, maxJoinWindow)
	}

	shared, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	c = &call[V]{future: &future[V]{done: make(chan struct{})}, started: time.Now(), joinWindow: joinWindow, cancel: cancel}
	if len(calls) == maxLoads {
		replaced := calls[maxLoads-1]
		replaced.cancel(ErrSuperseded)
		c.future, calls = replaced.future, calls[:maxLoads-1]
	}
	c.waiters++
	if g.calls == nil {
		g.calls = make(map[K][]*call[V])
	}
	g.calls[key] = append(calls, c)
	go g.run(shared, key, c, load)
	return c, true
}

// keepOldest gives the oldest load of a key a waiter, on behalf of a caller of own that will retry.
func (g *Group[K, V]) keepOldest(key K, own *call[V]) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.calls[key]) == 0 {
		return
	}
	oldest, remaining := g.calls[key][0], maxAbandonedAge
	if oldest.future != own.future { // otherwise retries would keep a load that hangs forever
		remaining -= time.Since(oldest.started)
	}
	oldest.waiters++
	time.AfterFunc(remaining, func() { g.leave(key, oldest) })
}

// leave removes a waiter.
func (g *Group[K, V]) leave(key K, c *call[V]) {
	g.mu.Lock()
	defer g.mu.Unlock()
	c.waiters--
	g.cancelAbandoned(key)
}

// run is the goroutine of a load.
func (g *Group[K, V]) run(ctx context.Context, key K, c *call[V], load func(context.Context) (V, error)) {
	var value V
	err := g.ErrAborted // stays if load does not return
	defer func() {
		if p := recover(); p != nil { // on this goroutine, a panic in application code would crash the process
			g.Log.ErrorContext(ctx, "a load panicked", "op", g.Op, "type", fmt.Sprintf("%T", p), "stack", string(debug.Stack()))
		}
		g.finish(key, c, value, err)
	}()
	value, err = load(ctx)
}

// finish passes the result of a load to the callers.
func (g *Group[K, V]) finish(key K, finished *call[V], value V, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !slices.Contains(g.calls[key], finished) { // it was canceled, and its value may be too old for the present callers
		return
	}
	finished.cancel(nil)
	var running []*call[V]
	for _, c := range g.calls[key] {
		if err != nil && c != finished {
			running = append(running, c)
			continue
		}
		c.cancel(ErrSuperseded)
		c.value, c.err = value, err
		close(c.done)
	}
	g.calls[key] = running
	g.cancelAbandoned(key)
}

// cancelAbandoned cancels and forgets the loads of a key that are no longer of use. The caller holds mu.
func (g *Group[K, V]) cancelAbandoned(key K) {
	isWanted := slices.ContainsFunc(g.calls[key], func(c *call[V]) bool { return c.waiters > 0 })
	var running []*call[V]
	calls := g.calls[key]
	for i, c := range calls {
		// The newest load keeps the next one from starting. The oldest is the first to finish in a slow database.
		isOfUse := i == len(calls)-1 || (i == 0 && time.Since(c.started) < maxAbandonedAge)
		switch {
		case c.waiters > 0 || (isWanted && isOfUse):
			running = append(running, c)
		case isWanted && i > 0:
			c.cancel(ErrSuperseded)
		default:
			c.cancel(nil)
		}
	}
	if len(running) == 0 {
		delete(g.calls, key)
		return
	}
	g.calls[key] = running
}
