//go:build unix

package main

import (
	"context"
	"errors"
	"os"

	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/internal/testinfra/redistest"
)

// fsyncPlan has few samples, because a sync of a network disk takes milliseconds.
var fsyncPlan = harness.Plan{Slices: 10, Samples: 40}

// fsyncRows repeat the benchmarks of config writes and of locks on a Redis with an append-only file. A last row
// measures how long the disk itself takes to sync.
func fsyncRows() []harness.Row {
	var rows []harness.Row
	for _, policy := range []string{"always", "everysec"} {
		server := []redistest.Option{redistest.WithPersistence(), redistest.WithConfig("appendfsync", policy)}
		rows = append(rows, harness.Row{
			Key: "fsync_" + policy + "_config", Target: harness.AtMost(1.4),
			How: "new config for a workflow, with `appendfsync " + policy + "`; JSON and SET EX",
			Run: configs{plan: fsyncPlan, server: server, peer: goRedisSet, outcome: harness.Latency}.run,
		}, harness.Row{
			Key: "fsync_" + policy + "_lock", Target: harness.AtMost(1.5),
			How: "a lock and its release, with `appendfsync " + policy + "`; redislock",
			Run: locks{masters: 1, server: server, peer: withRedislock}.run,
		})
	}
	return append(rows, harness.Row{
		Key: "fsync_disk",
		How: "appending 2 KB to a file on the disk of those servers, and syncing it; the same without the sync",
		Run: runDiskSync,
	})
}

func runDiskSync(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
	dir, err := env.Dir()
	if err != nil {
		return harness.Outcome{}, err
	}
	file, err := os.CreateTemp(dir, "")
	if err != nil {
		return harness.Outcome{}, err
	}
	env.Cleanup(file.Close)

	data := make([]byte, 2<<10)
	write := func(context.Context, int) error {
		_, err := file.Write(data)
		return err
	}
	writeAndSync := func(ctx context.Context, n int) error { return errors.Join(write(ctx, n), file.Sync()) }
	rounds, err := fsyncPlan.Compare(ctx, env, writeAndSync, write)
	if err != nil {
		return harness.Outcome{}, err
	}
	return harness.Latency(rounds), nil
}
