//go:build unix

package main

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/internal/connection/backoff"
	"github.com/compozy/temporal-redis/locking"
	"github.com/compozy/temporal-redis/redisstate"
)

// waitingRows measure many workers that wait for a full queue limit. A simulated worker is a lock manager with its own
// connections. It requests another permit as soon as it has been granted one.
func waitingRows() []harness.Row {
	large := &once[fullLimitResult]{measure: fullLimit{workers: 300, permits: 1000, work: 10 * time.Second, span: 30 * time.Second}.measure}
	small := &once[fullLimitResult]{measure: fullLimit{workers: 30, permits: 5, work: time.Second, span: time.Minute}.measure}
	return []harness.Row{
		{
			Key: "fleet_limit", Target: harness.AtMost(200),
			How: "commands for each grant, with those inside scripts: 300 simulated workers, a full queue limit of 1,000, work of 10 s; " +
				"one worker and a limit with room",
			Run: large.row(func(r fullLimitResult) harness.Outcome {
				return harness.OursOnly(harness.Count, []harness.Pair{r.commands})
			}),
		},
		{
			Key: "fleet_limit_use", Target: harness.AtLeast(0.98), How: "permits in use in `fleet_limit`; all permits",
			Run: large.row(func(r fullLimitResult) harness.Outcome { return harness.Ratio(harness.Part, []harness.Pair{r.use}) }),
		},
		{
			Key: "fleet_turns", Target: harness.AtMost(2.5),
			How: "longest wait of 30 simulated workers for a limit of 5, with work of 1 s; the computed wait in strict turns",
			Run: small.row(func(r fullLimitResult) harness.Outcome {
				return harness.Ratio(harness.Microseconds, []harness.Pair{r.wait})
			}),
		},
	}
}

// fullLimit holds the parameters of a benchmark in which workers compete for a limit whose permits are all in use.
type fullLimit struct {
	workers, permits int
	work             time.Duration // the mean time for which a permit is held
	span             time.Duration // how long the measurement lasts, after the warm-up
}

type fullLimitResult struct{ commands, use, wait harness.Pair }

func (p fullLimit) measure(ctx context.Context, env *harness.Env) (result fullLimitResult, _ error) {
	shrink := env.Size(1, 10)
	p.workers /= shrink
	p.work /= time.Duration(shrink)
	p.span /= time.Duration(shrink)
	server, control, err := env.Redis(ctx, redisstate.DefaultPoolSize)
	if err != nil {
		return result, err
	}
	managers := make([]*locking.Manager, p.workers)
	for i := range managers {
		client := redis.NewClient(&redis.Options{Addr: server.Addr(), ContextTimeoutEnabled: true})
		env.Cleanup(client.Close)
		if managers[i], err = newLockManager(ctx, env, client); err != nil {
			return result, err
		}
	}

	uncontended := func() error { return withManager(managers[0], p.options()...)(ctx, "room") }
	for range 2 { // only the second count is kept, because the first run also connects and loads the scripts
		if result.commands.Theirs, err = commandsDuring(ctx, control, uncontended); err != nil {
			return result, err
		}
	}

	tally := &grantTally{from: time.Now().Add(2 * p.work), span: p.span}
	running, stop := context.WithCancel(ctx)
	var workers errgroup.Group
	for _, manager := range managers {
		workers.Go(func() error { return p.keepAcquiring(running, manager, tally) })
	}
	_ = sleep(ctx, time.Until(tally.from)) // if ctx is done, the next call returns the error
	commands, err := commandsDuring(ctx, control, func() error { return sleep(ctx, p.span) })
	stop()
	if err := errors.Join(err, workers.Wait()); err != nil {
		return result, err
	}

	strictWait := p.work * time.Duration(p.workers) / time.Duration(p.permits)
	result.commands.Ours = commands / float64(max(tally.grants, 1))
	result.use = harness.Pair{Ours: tally.used.Seconds() / p.span.Seconds() / float64(p.permits), Theirs: 1}
	result.wait = harness.Pair{Ours: float64(tally.longestWait.Microseconds()), Theirs: float64(strictWait.Microseconds())}
	return result, nil
}

func (p fullLimit) options() []locking.Option {
	return []locking.Option{locking.ForTaskQueue(), locking.WithPlaces(p.permits), locking.WithHighestPlace(p.permits), locking.WithWait(time.Hour)}
}

// keepAcquiring simulates one worker: it acquires permits in a loop, and releases each after about p.work. Like a real
// worker, it keeps trying if Redis is unavailable.
func (p fullLimit) keepAcquiring(ctx context.Context, manager *locking.Manager, tally *grantTally) error {
	for since := time.Now(); ctx.Err() == nil; {
		lease, err := manager.Acquire(ctx, "full", p.options()...)
		// Record the wait even if Acquire failed, so that a worker that is still waiting when the measurement ends counts
		// toward the longest wait.
		tally.addWait(time.Since(since))
		switch {
		case err == nil:
			since = time.Now()
			work := backoff.Jitter(p.work)
			tally.addGrant(work)
			time.AfterFunc(work, func() { _ = lease.Release(ctx) })
		case ctx.Err() == nil && !errors.Is(err, locking.ErrUnavailable):
			return err
		}
	}
	return nil
}

// grantTally counts the permits granted during the measured period, and adds up how long permits were held in it. It
// also records the longest wait.
type grantTally struct {
	from time.Time
	span time.Duration

	mu          sync.Mutex
	grants      int
	used        time.Duration
	longestWait time.Duration
}

func (t *grantTally) addWait(wait time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.longestWait = max(t.longestWait, wait)
}

func (t *grantTally) addGrant(work time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	start := time.Since(t.from)
	if start >= 0 && start < t.span {
		t.grants++
	}
	t.used += max(min(start+work, t.span)-max(start, 0), 0)
}

// commandsDuring returns how many commands a server processes while do runs.
func commandsDuring(ctx context.Context, server *redis.Client, do func() error) (float64, error) {
	count := func() (float64, error) {
		info := server.InfoMap(ctx, "stats")
		if info.Err() != nil {
			return 0, info.Err()
		}
		return strconv.ParseFloat(info.Item("Stats", "total_commands_processed"), 64)
	}
	before, errBefore := count()
	err := do()
	after, errAfter := count()
	return after - before - 1, errors.Join(errBefore, err, errAfter) // the 1 is the first INFO command itself
}
