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

// crowdRows measure a worker that runs 1,000 activities concurrently, each in its own workflow.
func crowdRows() []harness.Row {
	both := new(crowds)
	return []harness.Row{
		{
			Key: "crowd_memory",
			How: "heap and stacks of a worker that runs 1,000 activities, each with config, lock and progress every second; without the plugin",
			Run: both.row(func(ours, theirs usage) harness.Outcome {
				return harness.Ratio(harness.Bytes, []harness.Pair{{Ours: ours.bytes, Theirs: theirs.bytes}})
			}),
		},
		{
			Key: "crowd_processor", How: "part of a core that this worker takes; without the plugin, where the activities only wait",
			// A ratio would be meaningless, because the worker without the plugin uses almost no CPU.
			Run: both.row(func(ours, theirs usage) harness.Outcome {
				return harness.OursOnly(harness.Part, []harness.Pair{{Ours: ours.cores, Theirs: theirs.cores}})
			}),
		},
	}
}

// usage is the memory and CPU that a worker uses while its activities run.
type usage struct{ bytes, cores float64 }

// crowds has the usage with and without the plugin. One measurement serves all rows.
type crowds struct {
	measured     bool
	ours, theirs usage
}

// row returns a function for harness.Row.Run. The function takes the measurement unless another row already has, and
// calls compare to turn the usage of both workers into the row's outcome.
func (c *crowds) row(compare func(ours, theirs usage) harness.Outcome) func(context.Context, *harness.Env) (harness.Outcome, error) {
	return func(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
		if err := c.measureOnce(ctx, env); err != nil {
			return harness.Outcome{}, err
		}
		return compare(c.ours, c.theirs), nil
	}
}

func (c *crowds) measureOnce(ctx context.Context, env *harness.Env) error {
	if c.measured {
		return nil
	}
	err := env.Scope(func(env *harness.Env) (err error) {
		c.theirs, err = measureCrowd(ctx, env, bare)
		return err
	})
	if err != nil {
		return err
	}
	c.ours, err = measureCrowd(ctx, env, locked)
	c.measured = err == nil
	return err
}

// crowd keeps many activities running until the worker's usage has been measured.
type crowd struct {
	missing  atomic.Int64  // activities that have not begun
	complete chan struct{} // closed when all activities have begun
	measured chan struct{} // closed to make the activities return
}

// measureCrowd starts servers, a worker and its activities, and measures this process. It does not wait for the
// workflows: the development server needs over a minute for a thousand that end together.
func measureCrowd(ctx context.Context, env *harness.Env, inputOf func(*stage) steps) (usage, error) {
	stage, err := newStage(ctx, env)
	if err != nil {
		return usage{}, err
	}
	size := env.Size(1000, 5)
	c := &crowd{complete: make(chan struct{}), measured: make(chan struct{})}
	c.missing.Store(int64(size))
	defer close(c.measured)
	input := inputOf(stage)

	before := memoryInUse()
	s, err := stage.start(env, setup{
		queue:  "crowd",
		plugin: stage.pluginFor(input),
		slots:  size + worker.DefaultActivityPollers, // each open poll reserves a slot
		register: func(r sdkworker.Registry) {
			r.RegisterWorkflow(crowdWorkflow)
			r.RegisterActivity(c.Stay)
		},
	})
	if err != nil {
		return usage{}, err
	}
	for i := range size {
		if _, err := s.start(ctx, strconv.Itoa(i), crowdWorkflow, input); err != nil {
			return usage{}, err
		}
	}
	watchFor := time.Duration(env.Size(20, 1)) * time.Second // long enough to include lease renewals, which come every 10 s
	used, err := c.measure(ctx, watchFor)
	used.bytes -= before
	return used, err
}

// measure waits until all activities run, and then measures the process's CPU use during watchFor, and its memory at
// the end.
func (c *crowd) measure(ctx context.Context, watchFor time.Duration) (usage, error) {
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

// Stay is an activity that runs until the measurement is over. If the worker has the plugin, Stay reports progress
// every second.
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
