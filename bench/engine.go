//go:build unix

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"

	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/log"
	"go.temporal.io/sdk/testsuite"
	"go.yaml.in/yaml/v3"

	"github.com/compozy/temporal-redis/bench/compozy"
	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/pgtest"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// engineRows run a workflow of 18 tasks on Compozy's own engine.
func engineRows() []harness.Row {
	plugin, badger, decoded := engineSide{compozy.Plugin, true}, engineSide{compozy.Badger, true}, engineSide{compozy.Decoded, true}
	asInstalled := engineSide{compozy.Badger, false}
	const small, large = 12, 90 // KB of instructions
	var builds engineBuilds
	return []harness.Row{
		{
			Key: "engine_today", Target: harness.AtMost(0.25),
			How: "mean time of a workflow: plugin, Temporal server with the settings of `deploy/`; Badger, server as installed",
			Run: engines{&builds, plugin, asInstalled, small, harness.LatencyMean}.run,
		},
		{
			Key: "engine_same", Target: harness.AtMost(0.9),
			How: "median on the same server with these settings: plugin; Badger",
			Run: engines{&builds, plugin, badger, small, harness.Latency}.run,
		},
		{
			Key: "engine_large", Target: harness.AtMost(0.75),
			How: "the same with 90 KB of instructions for the agents",
			Run: engines{&builds, plugin, badger, large, harness.Latency}.run,
		},
		{
			Key: "engine_history", Target: harness.AtMost(0.05),
			How: "history of such a workflow",
			Run: engines{&builds, plugin, badger, large, nil}.run,
		},
		{
			Key: "engine_settings", How: "what the settings alone do, mean: Badger with them; Badger on a server as installed",
			Run: engines{&builds, badger, asInstalled, small, harness.LatencyMean}.run,
		},
		{
			Key: "engine_decode", How: "what decoding configs once does alone, 90 KB of instructions, median on the same server: Badger with it; Badger",
			Run: engines{&builds, decoded, badger, large, harness.Latency}.run,
		},
		{
			Key: "engine_plugin", How: "what the plugin alone does, mean: plugin; Badger, both on a server as installed",
			Run: engines{&builds, engineSide{compozy.Plugin, false}, asInstalled, small, harness.LatencyMean}.run,
		},
	}
}

// engineSide is a build of the engine and its Temporal server: with the settings of deploy/, or as
// installed.
type engineSide struct {
	build string
	tuned bool
}

// engines compares the time of a workflow, or the size of its history if outcome is nil.
type engines struct {
	builds       *engineBuilds
	ours, theirs engineSide
	instructions int
	outcome      func([]harness.Round) harness.Outcome
}

func (e engines) run(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
	options := compozy.Options{Instructions: e.instructions}
	if err := e.builds.make(ctx); err != nil {
		return harness.Outcome{}, err
	}
	database, err := pgtest.Run(ctx, "fsync=on")
	if err != nil {
		return harness.Outcome{}, err
	}
	env.Cleanup(func() error { database.Close(); return nil })
	options.Postgres = database.URL()
	psql := exec.CommandContext(ctx, "psql", "--no-psqlrc", "--quiet", "--set", "ON_ERROR_STOP=1", "--command", e.builds.tables, database.URL())
	if output, err := psql.CombinedOutput(); err != nil {
		return harness.Outcome{}, fmt.Errorf("create Compozy's tables: %w: %s", err, output)
	}
	redis, _, err := env.Redis(ctx, 1, redistest.WithConfig("appendonly", "yes"))
	if err != nil {
		return harness.Outcome{}, err
	}
	options.Redis = redis.URL()

	servers := map[bool]string{}
	var sides [2]*compozy.Engine
	for i, side := range []engineSide{e.ours, e.theirs} {
		if servers[side.tuned] == "" {
			if servers[side.tuned], err = startTemporal(ctx, env, side.tuned); err != nil {
				return harness.Outcome{}, err
			}
		}
		options.Temporal, options.Program = servers[side.tuned], e.builds.programs[side.build]
		if options.Dir, err = env.Dir(); err != nil {
			return harness.Outcome{}, err
		}
		if sides[i], err = compozy.Start(ctx, options); err != nil {
			return harness.Outcome{}, err
		}
		env.Cleanup(func() error { sides[i].Stop(); return nil })
	}
	var sizes harness.Pair
	operation := func(side *compozy.Engine, size *float64) harness.Op {
		return func(ctx context.Context, _ int) error {
			bytes, err := side.Run(ctx)
			*size = float64(bytes)
			return err
		}
	}
	rounds, err := harness.Plan{Slices: 1, Samples: 4}.Compare(ctx, env, operation(sides[0], &sizes.Ours), operation(sides[1], &sizes.Theirs))
	if err != nil {
		return harness.Outcome{}, err
	}
	if e.outcome == nil {
		return harness.Ratio(harness.Bytes, []harness.Pair{sizes}), nil
	}
	return e.outcome(rounds), nil
}

// engineBuilds are the programs of the engine, which all rows share.
type engineBuilds struct {
	programs map[string]string
	tables   string
}

// make builds the engine from the clone of Compozy that the variable COMPOZY names.
func (b *engineBuilds) make(ctx context.Context) error {
	if b.programs != nil {
		return nil
	}
	root, err := devserver.Root()
	if err != nil {
		return err
	}
	work := filepath.Join(root, ".build", "compozy")
	clone := cmp.Or(os.Getenv("COMPOZY"), work+".git")
	programs := map[string]string{}
	for _, build := range []string{compozy.Badger, compozy.Decoded, compozy.Plugin} {
		if programs[build], err = compozy.Build(ctx, clone, work, root, build); errors.Is(err, compozy.ErrNoClone) {
			return fmt.Errorf("%w: %w", harness.ErrMissing, err)
		} else if err != nil {
			return err
		}
	}
	b.tables, err = compozy.Tables(work)
	b.programs = programs
	return err
}

// startTemporal starts a development server, and returns its address.
func startTemporal(ctx context.Context, env *harness.Env, tuned bool) (string, error) {
	root, err := devserver.Root()
	if err != nil {
		return "", err
	}
	program, err := devserver.Locate(ctx, root)
	if err != nil {
		return "", err
	}
	var args []string
	if tuned {
		if args, err = settings(cmp.Or(os.Getenv("TEMPORAL_SETTINGS"), filepath.Join(root, "deploy", "temporal", "dynamicconfig.yaml"))); err != nil {
			return "", err
		}
	}
	server, err := testsuite.StartDevServer(ctx, testsuite.DevServerOptions{
		ExistingPath: program, ExtraArgs: args, LogLevel: "error", Stdout: io.Discard, Stderr: io.Discard,
		ClientOptions: &client.Options{Logger: log.NewStructuredLogger(slog.New(slog.DiscardHandler))},
	})
	if err != nil {
		return "", err
	}
	env.Cleanup(func() error { _ = server.Stop(); return nil })
	return server.FrontendHostPort(), nil
}

// settings returns the flags of a development server for a file of dynamic configuration.
func settings(file string) (flags []string, err error) {
	text, err := os.ReadFile(file) //nolint:gosec // a file of this repository
	if err != nil {
		return nil, err
	}
	var all map[string][]struct{ Value any }
	if err := yaml.Unmarshal(text, &all); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	for name, values := range all {
		value, err := json.Marshal(values[0].Value)
		if err != nil {
			return nil, err
		}
		flags = append(flags, "--dynamic-config-value", name+"="+string(value))
	}
	return flags, nil
}
