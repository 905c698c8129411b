package worker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.temporal.io/sdk/client"

	"github.com/compozy/temporal-redis/internal/temporalapi/activitytask"
	"github.com/compozy/temporal-redis/redisstate"
)

// Errors of starting and closing the plugin.
var (
	// ErrClosed says that the plugin was closed.
	ErrClosed = errors.New("the Redis plugin is closed; make a new one")
	// ErrNotRunning says that no worker of the plugin runs.
	ErrNotRunning = errors.New("the Redis plugin is not running")
	// ErrWorkersRunning says that Close came before the workers' Stop.
	ErrWorkersRunning = errors.New("workers of the Redis plugin are still running; stop them before Close")
)

// workerState is the plugin's state of one worker instance. The plugin keeps it after a stop,
// because a test environment starts and stops one instance often.
type workerState struct {
	starts int     // more than 1 if the plugin is on both the client and the worker
	other  *Plugin // the instance of the plugin that serves the worker; nil: this one

	tasks *activitytask.Worker // nil if another instance serves the worker; Plugin.mu guards it
}

// worker returns the state of an instance. first is true if it was created.
func (p *Plugin) worker(key string) (state *workerState, first bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.workers[key] == nil {
		p.workers[key], first = new(workerState), true
	}
	return p.workers[key], first
}

// start counts a start of the worker. The first one connects to Redis and checks it. If Redis
// refuses access, start fails; if Redis is away, it fails only with FailFast.
func (p *Plugin) start(ctx context.Context, key string) (first bool, err error) {
	state, _ := p.worker(key)
	p.mu.Lock()
	rt, err := p.openLocked(ctx)
	if err != nil {
		p.mu.Unlock()
		return false, err
	}
	state.starts++
	p.running++
	first = state.starts == 1
	p.mu.Unlock()
	if !first {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, p.options.StartTimeout)
	defer cancel()
	if err := rt.check(ctx); errors.Is(err, redisstate.ErrUnavailable) && !p.options.FailFast {
		p.options.Logger.Warn("the worker starts without Redis and is not ready until it answers", "op", "start", "error", err)
	} else if err != nil {
		p.stop(ctx, key)
		return false, fmt.Errorf("worker: start: %w", err)
	}
	for _, one := range rt.connections {
		one.Health().Start()
	}
	return true, nil
}

// stop undoes one start of the worker, whose activities have ended, or had WorkerStopTimeout to do
// so. A stop without a start does nothing. The last stop of all workers sends the events that are
// left.
func (p *Plugin) stop(ctx context.Context, key string) {
	state, _ := p.worker(key)
	p.mu.Lock()
	if state.starts == 0 {
		p.mu.Unlock()
		return
	}
	state.starts--
	p.running--
	rt, last := p.rt, p.running == 0
	p.mu.Unlock()
	if !last {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), p.options.FlushTimeout)
	defer cancel()
	// Temporal is still being asked how the last workflows ended, and programs close the client next.
	p.awaitUnused(ctx, p.options.FlushTimeout/2)
	err := rt.publisher.Flush(ctx)
	if err != nil {
		p.options.Logger.Warn("events not sent in time", "op", "stop", "error", err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.unsent = err != nil
}

// awaitUnused waits until nothing uses Redis, but not longer than limit. It returns the number of uses.
func (p *Plugin) awaitUnused(ctx context.Context, limit time.Duration) int {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		p.mu.Lock()
		uses := p.uses
		p.mu.Unlock()
		if uses == 0 || ctx.Err() != nil {
			return uses
		}
		select {
		case <-time.After(5 * time.Millisecond):
		case <-ctx.Done():
		}
	}
}

// open returns the runtime, and creates it at the first call. It does no network I/O.
func (p *Plugin) open(ctx context.Context) (*runtime, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.openLocked(ctx)
}

// openLocked is open for a caller that holds mu.
func (p *Plugin) openLocked(ctx context.Context) (*runtime, error) {
	if p.closed {
		return nil, ErrClosed
	}
	if p.rt != nil {
		return p.rt, nil
	}
	if p.namespace == "" { // no client has set it: use the default from now on
		p.namespace = client.DefaultNamespace
	}
	rt, err := newRuntime(ctx, *p.options, p.namespace)
	if err != nil {
		return nil, err
	}
	p.rt = rt
	return rt, nil
}

// current returns the runtime, or nil while Redis is not open.
func (p *Plugin) current() *runtime {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.rt
}

// Flush waits until the events published so far have reached Redis, or ctx
// ends. A process that has only a client calls it before it exits.
func (p *Plugin) Flush(ctx context.Context) error {
	if rt := p.current(); rt != nil {
		return rt.publisher.Flush(ctx)
	}
	return nil
}

// Close flushes buffered events within the time that ctx allows, and closes Redis for good. Call
// it after all workers have stopped; otherwise it returns ErrWorkersRunning and closes nothing. A
// second call does nothing.
func (p *Plugin) Close(ctx context.Context) error {
	p.mu.Lock()
	if p.running > 0 {
		p.mu.Unlock()
		return ErrWorkersRunning
	}
	rt, unsent := p.rt, p.unsent
	p.rt, p.closed = nil, true
	p.mu.Unlock()
	if rt == nil {
		return nil
	}
	var late error
	if busy := p.awaitUnused(ctx, p.options.DrainTimeout); busy > 0 {
		late = fmt.Errorf("worker: close: %d activities still run, without Redis from now on", busy)
	}
	// A worker that has stopped in an outage has not failed, and need not wait for its events twice.
	giveUp := unsent && !rt.Available()
	return errors.Join(late, rt.closePublisher(ctx, giveUp), p.payloads.Close(), rt.close(ctx))
}
