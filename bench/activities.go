//go:build unix

package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"
	"golang.org/x/sync/errgroup"

	"github.com/compozy/temporal-redis/activities"
	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/bench/internal/taskconfig"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// activityRows measure what the plugin adds to activities that do nothing.
func activityRows() []harness.Row {
	return []harness.Row{
		{
			Key: "load", Target: harness.AtLeast(0.95),
			How: "activities a second, 20 concurrent workflows: 12 KB of config by reference, and events; no plugin and no config",
			Run: stepping{ours: byReference, theirs: bare}.throughput,
		},
		{
			Key: "limit_load", Target: harness.AtLeast(0.9),
			How: "activities a second as in `load`, with a limit as high as the worker's 50 slots; the same without a limit",
			Run: stepping{ours: limited, theirs: byReference}.throughput,
		},
		{
			Key: "plugin_overhead", Target: harness.AtMost(1.1),
			How: "workflow of 10 empty activities with config, lock and events; without the plugin",
			Run: stepping{ours: locked, theirs: bare}.latency,
		},
		{
			Key: "plugin_overhead_fsync", Target: harness.AtMost(1.1),
			How: "the same with `appendfsync always`",
			Run: stepping{ours: locked, theirs: bare, server: []redistest.Option{redistest.WithPersistence()}}.latency,
		},
	}
}

const (
	stepsPerWorkflow = 10
	workflowsAtOnce  = 20 // enough to keep the worker and the server busy
	workerSlots      = 50 // activity slots; each open poll reserves one
)

// steps is the input of stepsWorkflow. It selects how the activities get their config, and whether they need a lock or
// a permit.
type steps struct {
	Ref      redisstate.Ref     `json:",omitzero"` // set if, and only if, the worker has the plugin
	Argument *taskconfig.Config `json:",omitempty"`
	BadgerID string             `json:",omitempty"`
	Lock     bool               `json:",omitempty"`
	Limit    int                `json:",omitempty"`
}

func bare(*stage) steps          { return steps{} }
func byArgument(s *stage) steps  { return steps{Argument: s.config} }
func byReference(s *stage) steps { return steps{Ref: s.ref} }
func locked(s *stage) steps      { return steps{Ref: s.ref, Lock: true} }
func limited(s *stage) steps     { return steps{Ref: s.ref, Limit: workerSlots} }

func (s steps) needsPlugin() bool { return s.Ref != redisstate.Ref{} }

// pluginFor returns the stage's plugin if a workflow with this input needs the plugin, and otherwise nil.
func (s *stage) pluginFor(input steps) *worker.Plugin {
	if input.needsPlugin() {
		return s.plugin
	}
	return nil
}

// stepping compares two ways to run stepsWorkflow.
type stepping struct {
	ours, theirs func(*stage) steps
	server       []redistest.Option
}

// latency compares the time of one workflow, while no other runs.
func (c stepping) latency(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
	rounds, err := c.compare(ctx, env, harness.Plan{Slices: 4, Samples: 5}, func(s side, input steps) harness.Op {
		return func(ctx context.Context, n int) error { return s.run(ctx, strconv.Itoa(n), stepsWorkflow, input) }
	})
	if err != nil {
		return harness.Outcome{}, err
	}
	return harness.Latency(rounds), nil
}

// throughput compares how many activities complete per second while many workflows run.
func (c stepping) throughput(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
	workflows := env.Size(workflowsAtOnce, 2)
	rounds, err := c.compare(ctx, env, harness.Plan{Slices: 4, Samples: 1}, func(s side, input steps) harness.Op {
		return func(ctx context.Context, n int) error {
			var all errgroup.Group
			for i := range workflows {
				all.Go(func() error { return s.run(ctx, fmt.Sprint(n, "-", i), stepsWorkflow, input) })
			}
			if err := all.Wait(); err != nil {
				return err
			}
			return s.flush(ctx)
		}
	})
	if err != nil {
		return harness.Outcome{}, err
	}
	outcome := harness.Throughput(rounds)
	outcome.Ours *= float64(workflows * stepsPerWorkflow)
	outcome.Theirs *= float64(workflows * stepsPerWorkflow)
	return outcome, nil
}

// compare starts one worker for our side and one for the baseline, and times the operation on the two alternately.
func (c stepping) compare(ctx context.Context, env *harness.Env, plan harness.Plan, operation func(side, steps) harness.Op) ([]harness.Round, error) {
	stage, err := newStage(ctx, env, c.server...)
	if err != nil {
		return nil, err
	}
	ourInput, theirInput := c.ours(stage), c.theirs(stage)
	ours, err := stage.start(env, setup{queue: "ours", plugin: stage.pluginFor(ourInput), slots: workerSlots, register: registerSteps})
	if err != nil {
		return nil, err
	}
	theirs, err := stage.start(env, setup{queue: "theirs", plugin: stage.pluginFor(theirInput), slots: workerSlots, register: registerSteps})
	if err != nil {
		return nil, err
	}
	return plan.Compare(ctx, env, operation(ours, ourInput), operation(theirs, theirInput))
}

func registerSteps(r sdkworker.Registry) {
	r.RegisterWorkflow(stepsWorkflow)
	r.RegisterActivity(bareStep)
	r.RegisterActivity(argumentStep)
	r.RegisterActivity(referenceStep)
}

// stepsWorkflow runs activities one after the other.
func stepsWorkflow(ctx workflow.Context, input steps) error {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{StartToCloseTimeout: time.Minute})
	var step any = bareStep
	var arguments []any
	switch {
	case input.needsPlugin():
		step = referenceStep
		ctx = interceptors.WithConfig(ctx, input.Ref)
	case input.Argument != nil:
		step = argumentStep
		arguments = []any{input.Argument}
	case input.BadgerID != "":
		step = "Decode" // the activity badgerStore.Decode
		arguments = []any{input.BadgerID}
	}
	if input.Lock {
		ctx = interceptors.WithPolicy(ctx, interceptors.Critical)
	}
	if input.Limit > 0 {
		ctx = interceptors.WithLimit(ctx, "provider", input.Limit)
	}
	for range stepsPerWorkflow {
		if err := workflow.ExecuteActivity(ctx, step, arguments...).Get(ctx, nil); err != nil {
			return err
		}
	}
	return nil
}

func bareStep(context.Context) error { return nil }

func argumentStep(context.Context, *taskconfig.Config) error { return nil }

func referenceStep(ctx context.Context) error {
	_, err := activities.Config[taskconfig.Config](ctx)
	return err
}
