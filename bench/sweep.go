//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"runtime/metrics"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"uuid"

	"github.com/redis/go-redis/v9"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/log"

	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/internal/testinfra/mockvisibility"
	"github.com/compozy/temporal-redis/notifier"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

func sweepRows() []harness.Row {
	const how = "three processes keep open workflows, each with a config and events, which a mock of Temporal lists"
	var large, small *sweepCost // the rows share one measurement, which takes minutes
	var measuring sync.Mutex
	row := func(key string, target harness.Target, what string, outcome func() harness.Outcome) harness.Row {
		return harness.Row{Key: key, Target: target, How: how + "; " + what, Run: func(ctx context.Context, env *harness.Env) (_ harness.Outcome, err error) {
			measuring.Lock()
			defer measuring.Unlock()
			if large == nil {
				if small, err = measureSweep(ctx, env, env.Size(10_000, 200)); err == nil {
					large, err = measureSweep(ctx, env, env.Size(100_000, 2000))
				}
			}
			if err != nil {
				return harness.Outcome{}, err
			}
			return outcome(), nil
		}}
	}
	one := func(ours, theirs float64) []harness.Pair { return []harness.Pair{{Ours: ours, Theirs: theirs}} }
	return []harness.Row{
		row("sweep_requests", harness.AtMost(110), "requests to Temporal for 100,000; for 10,000",
			func() harness.Outcome { return harness.OursOnly(harness.Count, one(large.requests, small.requests)) }),
		row("sweep_seconds", harness.AtMost(120), "seconds of a sweep of 100,000; of 10,000",
			func() harness.Outcome { return harness.OursOnly(harness.Count, one(large.seconds, small.seconds)) }),
		row("sweep_time_growth", harness.AtMost(1.05), "time of a sweep of 100,000; ten times that of 10,000",
			func() harness.Outcome {
				return harness.Ratio(harness.Microseconds, one(1e6*large.seconds, 10*1e6*small.seconds))
			}),
		row("sweep_memory_growth", harness.AtMost(1), "peak memory of a sweep of 100,000; ten times that of 10,000",
			func() harness.Outcome { return harness.Ratio(harness.Bytes, one(large.heapBytes, 10*small.heapBytes)) }),
	}
}

// sweepCost is what one sweep takes.
type sweepCost struct{ requests, seconds, heapBytes float64 }

// measureSweep waits for the first sweep of a fleet with default options, and checks that it has extended each config.
func measureSweep(ctx context.Context, env *harness.Env, workflows int) (cost *sweepCost, _ error) {
	err := env.Scope(func(env *harness.Env) error {
		server, admin, err := env.Redis(ctx, 1)
		if err != nil {
			return err
		}
		temporal, err := mockvisibility.Start(ctx)
		if err != nil {
			return err
		}
		env.OnClose(temporal.Stop)
		fleet := make([]*worker.Plugin, 3)
		for i := range fleet {
			if fleet[i], err = pluginWith(ctx, env, worker.Options{Redis: redisstate.Options{URL: server.URL()}}); err != nil {
				return err
			}
		}
		runs, err := openWorkflows(ctx, fleet[0], admin, workflows)
		if err != nil {
			return err
		}
		temporal.SetRuns(runs, nil)
		if cost, err = awaitSweep(ctx, env, fleet, temporal); err != nil {
			return err
		}
		env.Logf("%d workflows: %+v; Redis uses %s", workflows, *cost, admin.InfoMap(ctx, "memory").Item("Memory", "used_memory_human"))
		return checkExtended(ctx, admin, runs)
	})
	if err != nil {
		return nil, err
	}
	return cost, nil
}

var sweptSpace, _ = keys.NewSpace(keys.NamespaceFor(client.DefaultNamespace), "")

// openWorkflows stores the data of open workflows. Each config has an hour left.
func openWorkflows(ctx context.Context, plugin *worker.Plugin, admin *redis.Client, n int) ([]mockvisibility.Run, error) {
	store, errStore := plugin.Store(ctx)
	publisher, errPublisher := plugin.Publisher(ctx)
	if err := errors.Join(errStore, errPublisher); err != nil {
		return nil, err
	}
	runs := make([]mockvisibility.Run, n)
	for i := range runs {
		runs[i] = mockvisibility.Run{WorkflowID: uuid.New().String(), RunID: uuid.New().String(), TaskQueue: "approvals", Started: time.Now().Add(-time.Hour)}
	}
	for part := range slices.Chunk(runs, 500) {
		var entries []redisstate.Entry
		var errs []error
		cut := admin.Pipeline()
		for _, run := range part {
			entries = append(entries, redisstate.Entry{ID: run.WorkflowID, Workflow: run.WorkflowID, Value: "Review this."})
			errs = append(errs, publisher.Publish(notifier.Event{WorkflowID: run.WorkflowID, RunID: run.RunID, Status: notifier.StatusRunning}))
			cut.Expire(ctx, sweptSpace.Config(run.WorkflowID), time.Hour)
		}
		_, errSet := store.Set(ctx, entries...)
		_, errCut := cut.Exec(ctx)
		if err := errors.Join(append(errs, errSet, errCut, publisher.Flush(ctx))...); err != nil {
			return nil, err
		}
	}
	return runs, nil
}

// awaitSweep connects the fleet to Temporal, and measures from the first request for running workflows to the request for
// paused ones, which is the last.
func awaitSweep(ctx context.Context, env *harness.Env, fleet []*worker.Plugin, temporal *mockvisibility.Server) (*sweepCost, error) {
	var first, last atomic.Pointer[time.Time]
	temporal.Reject(func(query string) error {
		first.CompareAndSwap(nil, new(time.Now()))
		if strings.Contains(query, "Paused") {
			last.CompareAndSwap(nil, new(time.Now()))
		}
		return nil
	})
	for _, plugin := range fleet {
		c, err := client.DialContext(ctx, client.Options{
			HostPort: temporal.Addr, Plugins: []client.Plugin{plugin}, Logger: log.NewStructuredLogger(slog.New(slog.DiscardHandler)),
		})
		if err != nil {
			return nil, err
		}
		env.OnClose(c.Close)
		_ = c.SignalWorkflow(ctx, "any", "", "any", nil) // any request shows the plugin the connection; the mock rejects this one
		if _, err := plugin.Store(ctx); err != nil {
			return nil, err
		}
	}

	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	before, peak := liveHeapBytes(), 0.0
	for last.Load() == nil {
		select {
		case <-time.After(700 * time.Millisecond): // out of step with the pages
			peak = max(peak, liveHeapBytes()-before)
		case <-ctx.Done():
			return nil, fmt.Errorf("wait for a sweep: %w", ctx.Err())
		}
	}
	if n := temporal.Listings.Load(); n != 1 {
		return nil, fmt.Errorf("the fleet has started %d sweeps; want 1", n)
	}
	return &sweepCost{requests: float64(temporal.Requests.Load()), seconds: last.Load().Sub(*first.Load()).Seconds(), heapBytes: max(peak, 1)}, nil
}

func liveHeapBytes() float64 {
	runtime.GC()
	sample := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(sample)
	return float64(sample[0].Value.Uint64())
}

func checkExtended(ctx context.Context, admin *redis.Client, runs []mockvisibility.Run) error {
	for part := range slices.Chunk(runs, 1000) {
		pipe, ttls := admin.Pipeline(), make([]*redis.DurationCmd, len(part))
		for i, run := range part {
			ttls[i] = pipe.TTL(ctx, sweptSpace.Config(run.WorkflowID))
		}
		if _, err := pipe.Exec(ctx); err != nil {
			return err
		}
		if slices.ContainsFunc(ttls, func(left *redis.DurationCmd) bool { return left.Val() <= time.Hour }) {
			return errors.New("the sweep has not extended each config")
		}
	}
	return nil
}
