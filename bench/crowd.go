//go:build unix

package main

import (
	"context"
	"runtime"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/worker"
)

// crowdRows measure a worker that runs 1,000 activities at once, each of a workflow of its own.
func crowdRows() []harness.Row {
	both := new(crowds)
	return []harness.Row{
		{
			Key: "crowd_memory",
			How: "heap and stacks of a worker that runs 1,000 activities, each with config, lock and progress every second; without the plugin",
			Run: both.row(harness.Bytes, func(u usage) float64 { return u.bytes }),
		},
		{
			Key: "crowd_processor", How: "part of a core that this worker takes; without the plugin, where the activities only wait",
			Run: both.row(harness.Part, func(u usage) float64 { return u.cores }),
		},
	}
}

// usage is what a worker takes while its activities run.
type usage struct{ bytes, cores float64 }

// crowds has the usage with and without the plugin. One measurement serves all rows.
type crowds struct {
	measured     bool
	ours, theirs usage
}

// row returns the row that compares one figure of the usage.
func (c *crowds) row(unit string, figure func(usage) float64) func(context.Context, *harness.Env) (harness.Outcome, error) {
	return func(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
		if err := c.measureOnce(ctx, env); err != nil {
			return harness.Outcome{}, err
		}
		return harness.Ratio(unit, []harness.Pair{{Ours: figure(c.ours), Theirs: figure(c.theirs)}}), nil
	}
}

func (c *crowds) measureOnce(ctx context.Context, env *harness.Env) error {
	if c.measured {
		return nil
	}
	stage, err := newStage(ctx, env)
	if err != nil {
		return err
	}
	c.theirs, err = measureCrowd(ctx, env, stage, "theirs", bare(stage))
	if err != nil {
		return err
	}
	c.ours, err = measureCrowd(ctx, env, stage, "ours", locked(stage))
	c.measured = err == nil
	return err
}

// crowd holds activities until it has been measured.
type crowd struct {
	missing  atomic.Int64  // activities that have not begun
	complete chan struct{} // closed when all have
	measured chan struct{} // closed to end them
}

// measureCrowd starts a worker and its activities, measures this process, and stops them.
func measureCrowd(ctx context.Context, env *harness.Env, stage *stage, queue string, input steps) (used usage, err error) {
	size := env.Size(1000, 5)
	watchFor := time.Duration(env.Size(20, 1)) * time.Second // leases are renewed every 10 s
	c := &crowd{complete: make(chan struct{}), measured: make(chan struct{})}
	c.missing.Store(int64(size))
	register := func(r sdkworker.Registry) {
		r.RegisterWorkflow(crowdWorkflow)
		r.RegisterActivity(c.Stay)
	}
	// Each open poll reserves a slot. Without more slots, the last activities would wait for a poll to expire.
	slots := size + worker.DefaultActivityPollers

	before := memoryInUse()
	err = env.Scope(func(env *harness.Env) error {
		s, err := stage.start(env, setup{queue: queue, plugin: stage.pluginFor(input), slots: slots, register: register})
		if err != nil {
			return err
		}
		waits := make([]func() error, size)
		for i := range waits {
			waits[i], err = s.begin(ctx, strconv.Itoa(i), crowdWorkflow, input)
			if err != nil {
				return err
			}
		}
		used, err = c.measure(ctx, watchFor)
		if err != nil {
			return err
		}
		for _, wait := range waits {
			if err := wait(); err != nil {
				return err
			}
		}
		return nil
	})
	used.bytes -= before
	return used, err
}

// measure waits until all activities run, watches the process for a time, and ends them.
func (c *crowd) measure(ctx context.Context, watchFor time.Duration) (usage, error) {
	defer close(c.measured)
	select {
	case <-c.complete:
	case <-ctx.Done():
		return usage{}, context.Cause(ctx)
	}
	before := processorTime()
	select {
	case <-time.After(watchFor):
	case <-ctx.Done():
		return usage{}, context.Cause(ctx)
	}
	cores := float64(processorTime()-before) / float64(watchFor)
	return usage{cores: cores, bytes: memoryInUse()}, nil
}

// Stay is the activity. It reports progress every second, if it has the plugin.
func (c *crowd) Stay(ctx context.Context, hasPlugin bool) error {
	if c.missing.Add(-1) == 0 {
		close(c.complete)
	}
	var everySecond <-chan time.Time
	if hasPlugin {
		everySecond = time.Tick(time.Second)
	}
	for seconds := int64(1); ; seconds++ {
		select {
		case <-c.measured:
			return nil
		case <-everySecond:
		}
		if err := activities.Progress(ctx, activities.Done{Done: seconds}); err != nil {
			return err
		}
	}
}

func crowdWorkflow(ctx workflow.Context, input steps) error {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{StartToCloseTimeout: time.Hour})
	if input.needsPlugin() {
		ctx = interceptors.WithConfig(ctx, input.Ref)
		ctx = interceptors.WithPolicy(ctx, interceptors.Critical)
	}
	return workflow.ExecuteActivity(ctx, "Stay", input.needsPlugin()).Get(ctx, nil)
}

// memoryInUse returns the bytes of live objects and of stacks.
func memoryInUse() float64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc + stats.StackInuse)
}

// processorTime returns the time that this process has run, in user and kernel mode.
func processorTime() time.Duration {
	var used syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &used) // fails only for invalid arguments
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}
