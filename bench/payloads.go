//go:build unix

package main

import (
	"context"
	"errors"
	"strconv"

	"github.com/compozy/temporal-redis/bench/internal/harness"
	"github.com/compozy/temporal-redis/redisstate"
	"github.com/compozy/temporal-redis/worker"
)

// payloadRows measure what ExternalPayloads keeps out of history.
func payloadRows() []harness.Row {
	return []harness.Row{{
		Key: "payload_history", Target: harness.AtMost(0.1),
		How: "history of a workflow that passes 12 KB to each of 10 activities: `ExternalPayloads` from 4 KB; no plugin",
		Run: compareHistories,
	}}
}

func compareHistories(ctx context.Context, env *harness.Env) (harness.Outcome, error) {
	stage, err := newStage(ctx, env)
	if err != nil {
		return harness.Outcome{}, err
	}
	server, _, err := env.Redis(ctx, 1)
	if err != nil {
		return harness.Outcome{}, err
	}
	plugin, err := pluginWith(ctx, env, worker.Options{
		Redis:            redisstate.Options{URL: server.URL()},
		ExternalPayloads: worker.ExternalPayloads{MinBytes: 4 << 10},
	})
	if err != nil {
		return harness.Outcome{}, err
	}
	ours, ourErr := stage.start(env, setup{queue: "ours", plugin: plugin, slots: workerSlots, register: registerSteps})
	theirs, theirErr := stage.start(env, setup{queue: "theirs", slots: workerSlots, register: registerSteps})
	if err := errors.Join(ourErr, theirErr); err != nil {
		return harness.Outcome{}, err
	}

	var sizes []harness.Pair
	for round := range env.Rounds() {
		ourBytes, ourErr := historyBytes(ctx, ours, strconv.Itoa(round), byArgument(stage))
		theirBytes, theirErr := historyBytes(ctx, theirs, strconv.Itoa(round), byArgument(stage))
		if err := errors.Join(ourErr, theirErr); err != nil {
			return harness.Outcome{}, err
		}
		sizes = append(sizes, harness.Pair{Ours: ourBytes, Theirs: theirBytes})
	}
	return harness.Ratio(harness.Bytes, sizes), nil
}

// historyBytes runs stepsWorkflow, and returns the size of its history as the server reports it.
func historyBytes(ctx context.Context, s side, id string, input steps) (float64, error) {
	if err := s.run(ctx, id, stepsWorkflow, input); err != nil {
		return 0, err
	}
	described, err := s.client.DescribeWorkflowExecution(ctx, s.workflowID(id), "")
	return float64(described.GetWorkflowExecutionInfo().GetHistorySizeBytes()), err
}
