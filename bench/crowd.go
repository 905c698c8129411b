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
	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/interceptors"
)

// crowdRows measure a worker that runs 1,000 activities at once, each of a workflow of its own.
func crowdRows() []harness.Row {
	return []harness.Row{
		{
			Key: "crowd_memory",
			How: "heap and stacks of a worker that runs 1,000 activities, each with config, lock and progress every second; without the plugin",
			Run: crowded{harness.Bytes, func(u usage) float64 { return u.bytes }}.run,
		},
		{
			Key: "crowd_processor", How: "part of a core that this worker takes; without the plugin, where the activities only wait",
			Run: crowded{harness.Part, func(u usage) float64 { return u.cores }}.run,
		},
	}
}

// usage is what a worker takes while its activities run.
type usage struct{ bytes, cores float64 }

// crowded compares one figure of the usage.
type crowded struct {
	unit   string
	figure func(usage) float64
}

func (c crowded) run(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
	stage, err := newStage(ctx, env)
	if err != nil {
		return harness.Outcome{}, err
	}
	theirs, err := measureCrowd(ctx, env, stage, "theirs", bare(stage))
	if err != nil {
		return harness.Outcome{}, err
	}
	ours, err := measureCrowd(ctx, env, stage, "ours", locked(stage))
	if err != nil {
		return harness.Outcome{}, err
	}
	return harness.Ratio(c.unit, []harness.Pair{{Ours: c.figure(ours), Theirs: c.figure(theirs)}}), nil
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
	before := memoryInUse()
	err = env.Scope(func(env *harness.Env) error {
		s, err := stage.start(env, queue, stage.pluginFor(input), size, func(r sdkworker.Registry) {
			r.RegisterWorkflow(crowdWorkflow)
			r.RegisterActivity(c.Stay)
		})
		if err != nil {
			return err
		}
		var runs []func() error
		for i := range size {
			wait, err := s.begin(ctx, strconv.Itoa(i), crowdWorkflow, input)
			if err != nil {
				return err
			}
			runs = append(runs, wait)
		}
		used, err = c.measure(ctx, watchFor)
		if err != nil {
			return err
		}
		var all errgroup.Group
		for _, wait := range runs {
			all.Go(wait)
		}
		return all.Wait()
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
