//go:build unix

package main

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/log"
	sdkworker "go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/interceptors"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

func activityRows() []harness.Row {
	return []harness.Row{{
		Key: "plugin_overhead", Target: harness.AtMost(1.15),
		How: "workflow of 10 empty activities with config, lock and events; without the plugin",
		Run: runOverhead,
	}}
}

func runOverhead(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
	server, _, err := env.Redis(ctx, 1)
	if err != nil {
		return harness.Outcome{}, err
	}
	temporal, err := devserver.Start(ctx, nil)
	if err != nil {
		return harness.Outcome{}, err
	}
	env.Cleanup(func() error { temporal.Stop(); return nil })
	plugin, err := worker.NewPlugin(worker.Options{
		Redis:  redisstate.Options{URL: server.URL()},
		Logger: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry(),
		Environment: func(string) (string, bool) { return "", false },
	})
	if err != nil {
		return harness.Outcome{}, err
	}
	env.Cleanup(func() error { return plugin.Close(context.WithoutCancel(ctx)) })
	store, err := plugin.Store(ctx)
	if err != nil {
		return harness.Outcome{}, err
	}
	refs, err := store.Set(ctx, redisstate.Entry{ID: "step", Value: map[string]int{"amount": 1}})
	if err != nil {
		return harness.Outcome{}, err
	}
	ours, err := startSteps(env, temporal.Addr(), "ours", refs[0], plugin)
	if err != nil {
		return harness.Outcome{}, err
	}
	theirs, err := startSteps(env, temporal.Addr(), "theirs", redisstate.Ref{})
	if err != nil {
		return harness.Outcome{}, err
	}
	rounds, err := harness.Plan{Slices: 2, Samples: 10}.Compare(ctx, env, ours, theirs)
	if err != nil {
		return harness.Outcome{}, err
	}
	return harness.Latency(rounds), nil
}

// startSteps starts a worker on a task queue of its own and returns the operation that runs a
// workflow there, whose activities have the config of ref.
func startSteps(env *harness.Env, temporal, queue string, ref redisstate.Ref, plugins ...client.Plugin) (harness.Op, error) {
	c, err := client.Dial(client.Options{
		HostPort: temporal, Logger: log.NewStructuredLogger(slog.New(slog.DiscardHandler)), ConnectionOptions: devserver.Connection(), Plugins: plugins,
	})
	if err != nil {
		return nil, err
	}
	env.Cleanup(func() error { c.Close(); return nil })
	w := sdkworker.New(c, queue, sdkworker.Options{})
	w.RegisterWorkflow(stepsWorkflow)
	w.RegisterActivity(step)
	if err := w.Start(); err != nil {
		return nil, err
	}
	env.Cleanup(func() error { w.Stop(); return nil })
	return func(ctx context.Context, n int) error {
		run, err := c.ExecuteWorkflow(ctx, client.StartWorkflowOptions{ID: fmt.Sprint(queue, n), TaskQueue: queue}, stepsWorkflow, ref)
		if err != nil {
			return err
		}
		return run.Get(ctx, nil)
	}, nil
}

func step(context.Context) error { return nil }

// stepsWorkflow runs 10 activities one after the other, with a config and a lock if ref is set.
func stepsWorkflow(ctx workflow.Context, ref redisstate.Ref) error {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{StartToCloseTimeout: time.Minute})
	if ref != (redisstate.Ref{}) {
		ctx = interceptors.WithPolicy(interceptors.WithConfig(ctx, ref), interceptors.Critical)
	}
	for range 10 {
		if err := workflow.ExecuteActivity(ctx, step).Get(ctx, nil); err != nil {
			return err
		}
	}
	return nil
}
