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
	"path/filepath"

	"go.temporal.io/sdk/client"
	"go.temporal.io/sdk/log"
	"go.temporal.io/sdk/testsuite"
	"go.yaml.in/yaml/v3"

	"github.com/compozy/temporal-redis/bench/compozy"
	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/internal/testinfra/devserver"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// Sizes of the agents' instructions in the project, in KB.
const (
	smallProject = 12
	largeProject = 90
)

// engineRows run a workflow of 18 tasks on Compozy's own engine.
func engineRows() []harness.Row {
	var (
		plugin            = engineSide{build: compozy.Plugin, tuned: true}
		payloads          = engineSide{build: compozy.Payloads, tuned: true}
		decoded           = engineSide{build: compozy.Decoded, tuned: true}
		badger            = engineSide{build: compozy.Badger, tuned: true}
		pluginAsInstalled = engineSide{build: compozy.Plugin}
		badgerAsInstalled = engineSide{build: compozy.Badger}
	)
	builds := make(engineBuilds)
	compare := func(ours, theirs engineSide, project int) engines {
		return engines{builds: builds, ours: ours, theirs: theirs, project: project}
	}
	return []harness.Row{
		{
			Key: "engine_today", Target: harness.AtMost(0.25),
			How: "mean time of a workflow: plugin, Temporal server with the settings of `deploy/`; Badger, server as installed",
			Run: compare(plugin, badgerAsInstalled, smallProject).meanTime,
		},
		{
			Key: "engine_same", Target: harness.AtMost(0.8),
			How: "median on the same server with these settings: plugin; Badger",
			Run: compare(plugin, badger, smallProject).medianTime,
		},
		{
			Key: "engine_large", Target: harness.AtMost(0.5),
			How: "the same with 90 KB of instructions for the agents",
			Run: compare(plugin, badger, largeProject).medianTime,
		},
		{
			Key: "engine_history", Target: harness.AtMost(0.05),
			How: "history of such a workflow",
			Run: compare(plugin, badger, largeProject).history,
		},
		{
			Key: "engine_payloads", Target: harness.AtMost(0.03),
			How: "history of such a workflow: plugin with `ExternalPayloads` and no other change; Badger",
			Run: compare(payloads, badger, largeProject).history,
		},
		{
			Key: "engine_payloads_time", Target: harness.AtMost(1),
			How: "median time of these two on the same server, with 12 or 90 KB of instructions, whichever gives the higher value",
			Run: higher(compare(payloads, badger, smallProject), compare(payloads, badger, largeProject)),
		},
		{
			Key: "engine_settings", How: "what the settings alone do, mean: Badger with them; Badger on a server as installed",
			Run: compare(badger, badgerAsInstalled, smallProject).meanTime,
		},
		{
			Key: "engine_decode",
			How: "what decoding configs once does alone, 90 KB of instructions, median on the same server: Badger with it; Badger",
			Run: compare(decoded, badger, largeProject).medianTime,
		},
		{
			Key: "engine_plugin", How: "what the plugin alone does, mean: plugin; Badger, both on a server as installed",
			Run: compare(pluginAsInstalled, badgerAsInstalled, smallProject).meanTime,
		},
	}
}

// engineSide is a build of the engine and its Temporal server: with the settings of deploy/, or as
// installed.
type engineSide struct {
	build string
	tuned bool
}

// engines compares two sides that run the same project.
type engines struct {
	builds       engineBuilds
	ours, theirs engineSide
	project      int // KB of instructions
}

func (e engines) meanTime(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
	return e.time(ctx, env, harness.LatencyMean)
}

func (e engines) medianTime(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
	return e.time(ctx, env, harness.Latency)
}

func (e engines) time(ctx context.Context, env *harness.Env, outcome func([]harness.Round) harness.Outcome) (harness.Outcome, error) {
	ours, theirs, err := e.start(ctx, env)
	if err != nil {
		return harness.Outcome{}, err
	}
	operation := func(engine *compozy.Engine) harness.Op {
		return func(ctx context.Context, _ int) error {
			_, err := engine.Run(ctx)
			return err
		}
	}
	rounds, err := harness.Plan{Slices: 1, Samples: 4}.Compare(ctx, env, operation(ours), operation(theirs))
	if err != nil {
		return harness.Outcome{}, err
	}
	return outcome(rounds), nil
}

// history compares the bytes in the history of a workflow.
func (e engines) history(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
	ours, theirs, err := e.start(ctx, env)
	if err != nil {
		return harness.Outcome{}, err
	}
	var sizes []harness.Pair
	for range env.Rounds() {
		ourBytes, ourErr := ours.Run(ctx)
		theirBytes, theirErr := theirs.Run(ctx)
		if err := errors.Join(ourErr, theirErr); err != nil {
			return harness.Outcome{}, err
		}
		sizes = append(sizes, harness.Pair{Ours: float64(ourBytes), Theirs: float64(theirBytes)})
	}
	return harness.Ratio(harness.Bytes, sizes), nil
}

// higher returns the row that measures the median times of several comparisons, and has the highest value.
func higher(comparisons ...engines) func(context.Context, *harness.Env) (harness.Outcome, error) {
	return func(ctx context.Context, env *harness.Env) (highest harness.Outcome, err error) {
		for _, e := range comparisons {
			err := env.Scope(func(env *harness.Env) error {
				outcome, err := e.medianTime(ctx, env)
				if outcome.Value > highest.Value {
					highest = outcome
				}
				return err
			})
			if err != nil {
				return harness.Outcome{}, err
			}
		}
		return highest, nil
	}
}

// start starts both engines. They share PostgreSQL and Redis, and Temporal if they need the same settings.
func (e engines) start(ctx context.Context, env *harness.Env) (ours, theirs *compozy.Engine, err error) {
	ourBuild, err := e.builds.get(ctx, e.ours.build)
	if err != nil {
		return nil, nil, err
	}
	theirBuild, err := e.builds.get(ctx, e.theirs.build)
	if err != nil {
		return nil, nil, err
	}
	database, err := compozy.StartPostgres(ctx, ourBuild.tables)
	if err != nil {
		return nil, nil, err
	}
	env.OnClose(database.Close)
	options := compozy.Options{Instructions: e.project, Postgres: database.URL()}
	redis, _, err := env.Redis(ctx, 1, redistest.WithConfig("appendonly", "yes"))
	if err != nil {
		return nil, nil, err
	}
	options.Redis = redis.URL()
	reader, err := pluginOn(ctx, env, redis.URL())
	if err != nil {
		return nil, nil, err
	}
	options.Storage = reader.ExternalStorage()
	options.Temporal, err = startTemporal(ctx, env, e.ours.tuned)
	if err != nil {
		return nil, nil, err
	}
	ours, err = ourBuild.start(ctx, env, options)
	if err != nil {
		return nil, nil, err
	}
	if e.theirs.tuned != e.ours.tuned {
		options.Temporal, err = startTemporal(ctx, env, e.theirs.tuned)
		if err != nil {
			return nil, nil, err
		}
	}
	theirs, err = theirBuild.start(ctx, env, options)
	return ours, theirs, err
}

// engineBuilds has the builds that rows have needed so far, by name.
type engineBuilds map[string]engineBuild

type engineBuild struct {
	program string
	tables  string // SQL
}

// get builds the engine once, from the clone of Compozy that the variable COMPOZY names.
func (builds engineBuilds) get(ctx context.Context, name string) (engineBuild, error) {
	if build, made := builds[name]; made {
		return build, nil
	}
	root, err := devserver.Root()
	if err != nil {
		return engineBuild{}, err
	}
	work := filepath.Join(root, ".build", "compozy")
	program, err := compozy.Build(ctx, cmp.Or(os.Getenv("COMPOZY"), work+".git"), work, root, name)
	if errors.Is(err, compozy.ErrNoClone) {
		return engineBuild{}, fmt.Errorf("%w: %w", harness.ErrMissing, err)
	}
	if err != nil {
		return engineBuild{}, err
	}
	tables, err := compozy.Tables(work, name)
	if err != nil {
		return engineBuild{}, err
	}
	builds[name] = engineBuild{program: program, tables: tables}
	return builds[name], nil
}

func (b engineBuild) start(ctx context.Context, env *harness.Env, options compozy.Options) (*compozy.Engine, error) {
	dir, err := env.Dir()
	if err != nil {
		return nil, err
	}
	options.Program, options.Dir = b.program, dir
	engine, err := compozy.Start(ctx, options)
	if err != nil {
		return nil, err
	}
	env.OnClose(engine.Stop)
	return engine, nil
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
		file := cmp.Or(os.Getenv("TEMPORAL_SETTINGS"), filepath.Join(root, "deploy", "temporal", "dynamicconfig.yaml"))
		args, err = settings(file)
		if err != nil {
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
	env.OnClose(func() { _ = server.Stop() }) // its exit code does not matter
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
