//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"time"
	"uuid"

	"github.com/redis/go-redis/v9"

	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/internal/keys"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

func eventMemoryRows() []harness.Row {
	return []harness.Row{{
		Key: "event_memory", Target: harness.AtMost(0.12),
		How: "memory in Redis for the events of a workflow with 10 activities: packed; not packed",
		Run: comparePackedEvents,
	}}
}

// comparePackedEvents compares the memory that a workflow's events use before and after the worker packs them into a
// compact form. The worker does that when memory runs low, so this runs the workflows and then fills Redis.
func comparePackedEvents(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
	stage, stageErr := newStage(ctx, env)
	server, client, redisErr := env.Redis(ctx, 1)
	if err := errors.Join(stageErr, redisErr); err != nil {
		return harness.Outcome{}, err
	}
	const limit, filler = 100 << 20, 75 << 20
	plugin, err := pluginWith(ctx, env, worker.Options{Redis: redisstate.Options{URL: server.URL(), MaxMemory: limit}})
	if err != nil {
		return harness.Outcome{}, err
	}
	ours, err := stage.start(env, setup{queue: "ours", plugin: plugin, slots: workerSlots, register: registerSteps})
	if err != nil {
		return harness.Outcome{}, err
	}

	space, _ := keys.NewSpace(keys.NamespaceFor("default"), "")
	logs := make([]keys.Events, env.Rounds())
	sizes := make([]harness.Pair, len(logs))
	for i := range logs {
		id := uuid.New().String()
		logs[i] = space.Events(ours.workflowID(id))
		if err := ours.run(ctx, id, stepsWorkflow, steps{}); err != nil {
			return harness.Outcome{}, err
		}
		hasEnded := func() bool { return client.ZScore(ctx, space.Ended(), ours.workflowID(id)).Err() == nil }
		if sizes[i].Theirs, err = bytesOnce(ctx, client, logs[i], hasEnded); err != nil {
			return harness.Outcome{}, err
		}
	}

	if err := client.SetRange(ctx, "others", filler, "x").Err(); err != nil {
		return harness.Outcome{}, err
	}
	for i, log := range logs {
		isPacked := func() bool { return client.Exists(ctx, log.Log).Val() == 0 }
		if sizes[i].Ours, err = bytesOnce(ctx, client, log, isPacked); err != nil {
			return harness.Outcome{}, err
		}
	}
	return harness.Ratio(harness.Bytes, sizes), nil
}

// bytesOnce waits until ready returns true, and then returns the memory that the keys of a workflow's event log use.
func bytesOnce(ctx context.Context, client *redis.Client, log keys.Events, ready func() bool) (bytes float64, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for !ready() {
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			return 0, fmt.Errorf("wait for the events of a workflow: %w", ctx.Err())
		}
	}
	const allElements = 0
	for _, key := range log.All() {
		bytes += float64(client.MemoryUsage(ctx, key, allElements).Val())
	}
	return bytes, client.Get(ctx, log.Seq).Err() // fails if the log was deleted, which would make the size wrong
}
