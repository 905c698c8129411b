//go:build unix

package main

import (
	"context"
	"fmt"
	"strconv"

	sdkworker "go.temporal.io/sdk/worker"

	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/bench/internal/taskconfig"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
	"github.com/compozy/temporal-redis/redisstate"
)

// The baselines of the latency rows. Each saves its config in Badger.
const (
	asArgument  = iota // the design that the plugin replaces
	withoutGzip        // shows how much of the plugin's gain comes from turning gzip off
	byID               // shows how much of the gain comes from passing references
)

// latencyRows compare a workflow with a config in Redis with three baselines, for four sizes of the config.
func latencyRows() (rows []harness.Row) {
	for _, kb := range []int{2, 12, 32, 100} {
		l := &latencies{configBytes: kb << 10}
		key := fmt.Sprintf("latency_%dkb", kb)
		ours := fmt.Sprintf("saving a new config of %d KB, and a workflow of 10 activities that decode it: by reference; Badger with synced writes, and ", kb)
		var goal harness.Target
		if kb >= 12 { // below this size, an argument is too cheap for a reference to save 20% of the time
			goal = harness.AtMost(0.8)
		}
		rows = append(rows,
			harness.Row{Key: key, Target: goal, How: ours + "the config as an argument, with the SDK's defaults", Run: l.against(asArgument)},
			harness.Row{Key: key + "_no_gzip", How: ours + "the config as an argument, without gzip", Run: l.against(withoutGzip)},
			harness.Row{Key: key + "_by_id", Target: harness.AtMost(1.1), How: ours + "activities that read it by id, without gzip", Run: l.against(byID)},
		)
	}
	return rows
}

// latencies holds the samples for one config size. The plugin and the three baselines are measured once, in
// alternation, and the rows of all three baselines share the result.
type latencies struct {
	configBytes int
	rounds      [][]harness.Round // by baseline
}

func (l *latencies) against(baseline int) func(context.Context, *harness.Env) (harness.Outcome, error) {
	return func(ctx context.Context, env *harness.Env) (_ harness.Outcome, err error) {
		if l.rounds == nil {
			if l.rounds, err = l.measure(ctx, env); err != nil {
				return harness.Outcome{}, err
			}
		}
		return harness.Latency(l.rounds[baseline]), nil
	}
}

// design is a way to get a config to activities: a worker, and a function that saves the config.
type design struct {
	setup setup
	save  func(*taskconfig.Config) (steps, error)
}

func (l *latencies) measure(ctx context.Context, env *harness.Env) ([][]harness.Round, error) {
	stage, err := newStage(ctx, env, redistest.WithPersistence()) // for fairness, because Badger syncs its writes too
	if err != nil {
		return nil, err
	}
	store, err := stage.plugin.Store(ctx)
	if err != nil {
		return nil, err
	}
	dir, err := env.Dir()
	if err != nil {
		return nil, err
	}
	old, err := openBadger(env, dir)
	if err != nil {
		return nil, err
	}

	passRef := func(c *taskconfig.Config) (steps, error) {
		ref, err := redisstate.For[taskconfig.Config](store).Set(ctx, "", c.ID, c)
		return steps{Ref: ref}, err
	}
	passArgument := func(c *taskconfig.Config) (steps, error) { return steps{Argument: c}, old.save(c) }
	passID := func(c *taskconfig.Config) (steps, error) { return steps{BadgerID: c.ID}, old.save(c) }
	ours := design{setup{queue: "ours", plugin: stage.plugin}, passRef}
	baselines := []design{
		asArgument:  {setup{queue: "argument", compresses: true}, passArgument},
		withoutGzip: {setup{queue: "no-gzip"}, passArgument},
		byID:        {setup{queue: "id"}, passID},
	}

	plan := harness.Plan{Slices: 4, Samples: 3}
	r := env.Rand()
	content := []*taskconfig.Config{taskconfig.OfSize(r, l.configBytes)}
	var ops []harness.Op
	for _, d := range append([]design{ours}, baselines...) {
		d.setup.sdkDefaults = true
		d.setup.register = func(r sdkworker.Registry) {
			registerSteps(r)
			r.RegisterActivity(old.Decode)
		}
		side, err := stage.start(env, d.setup)
		if err != nil {
			return nil, err
		}
		configs := taskconfig.Copies(r, content, plan.Operations(env))
		ops = append(ops, func(ctx context.Context, n int) error {
			input, err := d.save(configs[n])
			if err != nil {
				return err
			}
			return side.run(ctx, strconv.Itoa(n), stepsWorkflow, input)
		})
	}
	return plan.CompareAll(ctx, env, ops[0], ops[1:]...)
}
