package worker

import (
	"context"
	"errors"
	"fmt"
	"time"

	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/activities"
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

// StartWorker connects to Redis and checks it before the worker polls, and
// registers the plugin's activities.
func (p *Plugin) StartWorker(
	ctx context.Context, o sdkworker.PluginStartWorkerOptions,
	next func(context.Context, sdkworker.PluginStartWorkerOptions) error,
) error {
	state, _ := p.stateOf(o.WorkerInstanceKey)
	if state.servedBy != nil {
		if !p.options.equivalent(*state.servedBy.options) {
			return fmt.Errorf("worker: %w", errTwoPlugins)
		}
		p.warnOfDuplicate()
		return next(ctx, o)
	}

	rt, isFirst, err := p.countStart(ctx, state)
	if err != nil {
		return err
	}
	// The SDK calls no StopWorker after a failed start, so each failure below undoes the start itself.
	if isFirst {
		if err := p.checkAtStart(ctx, rt); err != nil {
			p.stop(ctx, state)
			return fmt.Errorf("worker: start: %w", err)
		}
		rt.conns.startHealthMonitors()
		activities.Register(o.WorkerRegistry)
	}
	if err := next(ctx, o); err != nil {
		p.stop(ctx, state)
		return err
	}
	if state.pool != nil {
		state.pool.Start(rt.forQueueLimits())
	}
	return nil
}

// StopWorker stops the worker, which waits for its running activities and their results. After the
// last worker it sends the events that are left. Redis stays open until Close.
func (p *Plugin) StopWorker(
	ctx context.Context, o sdkworker.PluginStopWorkerOptions,
	next func(context.Context, sdkworker.PluginStopWorkerOptions),
) {
	stopped := p.payloads.WorkerStops()
	defer stopped()

	state, _ := p.stateOf(o.WorkerInstanceKey)
	if state.pool != nil {
		state.pool.StopPolling()
	}
	next(ctx, o)
	if state.pool != nil {
		releasing, cancel := context.WithTimeout(context.WithoutCancel(ctx), p.options.FlushTimeout)
		defer cancel()
		_ = state.pool.Close(releasing) // a permit that is not released expires
	}
	p.stop(ctx, state)
	p.forgetIfStopped(o.WorkerInstanceKey)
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
	if p.starts > 0 {
		p.mu.Unlock()
		return ErrWorkersRunning
	}
	rt, flushFailed := p.rt, p.lastFlushFailed
	p.rt = nil
	p.closed = true
	p.mu.Unlock()
	if rt == nil {
		return nil
	}

	var errs []error
	if users := p.awaitNoUsers(ctx, p.options.DrainTimeout); users > 0 {
		errs = append(errs, fmt.Errorf("worker: close: %d activities still run, without Redis from now on", users))
	}
	if flushFailed && !rt.conns.Available() {
		// A worker that has stopped in an outage has not failed, and need not wait for its events twice.
		rt.abandonPublisher(ctx)
	} else {
		errs = append(errs, rt.publisher.Close(ctx))
	}
	errs = append(errs, p.payloads.Close())
	errs = append(errs, rt.close(ctx))
	return errors.Join(errs...)
}

// countStart opens Redis and counts a start of the worker. isFirst is false if the worker has
// started already: the SDK starts a plugin twice that is on both the client and the worker.
func (p *Plugin) countStart(ctx context.Context, state *workerState) (rt *runtime, isFirst bool, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	rt, err = p.openLocked(ctx)
	if err != nil {
		return nil, false, err
	}
	state.starts++
	p.starts++
	return rt, state.starts == 1, nil
}

// checkAtStart returns an error if Redis refuses access. If Redis is away, it does so only with FailFast.
func (p *Plugin) checkAtStart(ctx context.Context, rt *runtime) error {
	ctx, cancel := context.WithTimeout(ctx, p.options.StartTimeout)
	defer cancel()
	err := rt.conns.check(ctx)
	if errors.Is(err, redisstate.ErrUnavailable) && !p.options.FailFast {
		p.options.Logger.Warn("the worker starts without Redis and is not ready until it answers", "op", "start", "error", err)
		return nil
	}
	return err
}

// stop undoes one start of the worker, whose activities have ended, or had WorkerStopTimeout to do
// so. A stop without a start does nothing.
func (p *Plugin) stop(ctx context.Context, state *workerState) {
	p.mu.Lock()
	if state.starts == 0 {
		p.mu.Unlock()
		return
	}
	state.starts--
	p.starts--
	rt, isLast := p.rt, p.starts == 0
	p.mu.Unlock()

	if isLast {
		p.flushAtStop(ctx, rt)
	}
}

// flushAtStop sends the events that are left when the last worker has stopped.
func (p *Plugin) flushAtStop(ctx context.Context, rt *runtime) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), p.options.FlushTimeout)
	defer cancel()

	// The interceptors may still be asking Temporal how the last workflows ended. They have to
	// finish now, because programs close the client next.
	p.awaitNoUsers(ctx, p.options.FlushTimeout/2)
	err := rt.publisher.Flush(ctx)
	if err != nil {
		p.options.Logger.Warn("events not sent in time", "op", "stop", "error", err)
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastFlushFailed = err != nil
}

// awaitNoUsers waits until nothing uses Redis, but not longer than limit. It returns how many users are left.
func (p *Plugin) awaitNoUsers(ctx context.Context, limit time.Duration) int {
	const pollInterval = 5 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		p.mu.Lock()
		users := p.users
		p.mu.Unlock()
		if users == 0 || ctx.Err() != nil {
			return users
		}
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
		}
	}
}
