// Package flight shares one load of a value between all callers that request it concurrently, like
// golang.org/x/sync/singleflight, but with contexts.
//
// A caller whose context is done stops waiting immediately. A load is canceled when all its callers
// have stopped waiting, and the next caller starts another.
//
// Not for caching: a value is forgotten when its load ends.
package flight

import (
	"context"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync"
)

// Group holds the loads that are in flight. Set the exported fields before the first use. A Group
// is safe for concurrent use.
type Group[K comparable, V any] struct {
	Op         string       // the operation, for errors and logs
	ErrAborted error        // the result of a load that panicked or called runtime.Goexit
	Log        *slog.Logger // receives panics

	mu     sync.Mutex
	calls  map[K]*call[V]
	closed bool
}

// call is one load. value and err are set before done is closed.
type call[V any] struct {
	done    chan struct{}
	cancel  context.CancelFunc
	waiters int // guarded by Group.mu
	value   V
	err     error
}

// Do returns the result of load. It joins a load of the same key that is in flight, or starts one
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
		g.leave(key, c)
		return none, fmt.Errorf("%s: %w", g.Op, ctx.Err())
	}
}

// Close cancels the loads in flight. No new load starts afterward.
func (g *Group[K, V]) Close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed = true
	for _, c := range g.calls {
		c.cancel()
	}
}

// join adds a waiter to the load of a key, which it starts if there is none.
func (g *Group[K, V]) join(ctx context.Context, key K, load func(context.Context) (V, error)) (c *call[V], open bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return nil, false
	}
	if g.calls == nil {
		g.calls = make(map[K]*call[V])
	}
	c, inFlight := g.calls[key]
	if !inFlight {
		shared, cancel := context.WithCancel(context.WithoutCancel(ctx)) //nolint:gosec // end calls it
		c = &call[V]{done: make(chan struct{}), cancel: cancel}
		g.calls[key] = c
		go g.run(shared, key, c, load)
	}
	c.waiters++
	return c, true
}

// leave removes a waiter. The last one cancels the load.
func (g *Group[K, V]) leave(key K, c *call[V]) {
	g.mu.Lock()
	defer g.mu.Unlock()
	c.waiters--
	if c.waiters == 0 {
		g.end(key, c)
	}
}

// run is the goroutine of a load.
func (g *Group[K, V]) run(ctx context.Context, key K, c *call[V], load func(context.Context) (V, error)) {
	defer func() {
		if p := recover(); p != nil { // on this goroutine, a panic in application code would crash the process
			g.Log.ErrorContext(ctx, "a load panicked", "op", g.Op, "type", fmt.Sprintf("%T", p), "stack", string(debug.Stack()))
		}
		g.mu.Lock()
		defer g.mu.Unlock()
		g.end(key, c)
		close(c.done)
	}()
	c.err = g.ErrAborted // stays if load does not return
	c.value, c.err = load(ctx)
}

// end cancels a load and keeps new callers from joining it. The caller holds mu.
func (g *Group[K, V]) end(key K, c *call[V]) {
	c.cancel()
	if g.calls[key] == c {
		delete(g.calls, key)
	}
}
