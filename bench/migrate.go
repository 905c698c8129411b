//go:build unix

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/bench/internal/taskconfig"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

func migrateRows() []harness.Row {
	return []harness.Row{{
		Key: "migrate_vs_pipeline", Target: harness.AtLeast(0.6),
		How: "configs per second by `badger2redis`; pipelines of SET EX",
		Run: runMigrate,
	}}
}

func runMigrate(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
	dir, err := env.Dir()
	if err != nil {
		return harness.Outcome{}, err
	}
	program, old := filepath.Join(dir, "badger2redis"), filepath.Join(dir, "store")
	build := exec.CommandContext(ctx, "go", "build", "-o", program, "./badger2redis")
	build.Dir = "../migrate"
	if out, err := build.CombinedOutput(); err != nil {
		return harness.Outcome{}, fmt.Errorf("build badger2redis: %w: %s", err, out)
	}
	configs := taskconfig.Make(env.Rand(), env.Size(50_000, 1000))
	if err := fillBadger(old, configs); err != nil {
		return harness.Outcome{}, err
	}
	migrate := func(_ *redis.Client, url string) error {
		command := exec.CommandContext(ctx, program, old)
		command.Env = append(os.Environ(), "REDIS_URL="+url)
		if out, err := command.CombinedOutput(); err != nil {
			return fmt.Errorf("badger2redis: %w: %s", err, out)
		}
		return nil
	}
	pipeline := func(client *redis.Client, _ string) error { return setAll(ctx, client, configs) }
	var rates []harness.Pair
	for range env.Rounds() {
		ours, err := perSecond(ctx, env, len(configs), migrate)
		if err != nil {
			return harness.Outcome{}, err
		}
		theirs, err := perSecond(ctx, env, len(configs), pipeline)
		if err != nil {
			return harness.Outcome{}, err
		}
		rates = append(rates, harness.Pair{Ours: ours, Theirs: theirs})
	}
	return harness.Ratio(harness.PerSecond, rates), nil
}

// perSecond measures how fast write writes this number of configs to a new server.
func perSecond(ctx context.Context, env *harness.Env, configs int, write func(client *redis.Client, url string) error) (rate float64, err error) {
	err = env.Scope(func(env *harness.Env) error {
		// Redis gets a memory limit, so that the measurement includes the command's check that the copy
		// fits.
		server, client, err := env.Redis(ctx, 1, redistest.WithConfig("maxmemory", "4gb"))
		if err != nil {
			return err
		}
		start := time.Now()
		if err := write(client, server.URL()); err != nil {
			return err
		}
		rate = float64(configs) / time.Since(start).Seconds()
		if n := client.DBSize(ctx).Val(); n != int64(configs) {
			return fmt.Errorf("there are %d configs of %d in Redis", n, configs)
		}
		return nil
	})
	return rate, err
}
