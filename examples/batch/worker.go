package main

import (
	"context"
	"errors"
	"time"

	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
	provider "github.com/compozy/temporal-redis/internal/testinfra/mockprovider"
)

// This file is what a program of yours needs. The others start servers, play the story and check it.

// queue is the task queue of the model calls, and so the name of their limit.
const queue = "anthropic"

// limit applies to all workers together. Each has it in temporalredis.Options.QueueLimits.
var limit = temporalredis.Limit{Concurrency: 6, TokensPerMinute: 240_000}

// Priorities of Temporal: 1 comes first.
const (
	chatPriority  = 1
	batchPriority = 5
)

func register(r worker.Registry, client provider.Client) {
	r.RegisterWorkflow(Prompts)
	r.RegisterActivity(&Model{client: client})
}

// Prompts schedules all its calls together. They wait in Temporal, by priority.
func Prompts(ctx workflow.Context, requests []provider.Request, priority int) error {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
		TaskQueue:           queue,
		Priority:            temporal.Priority{PriorityKey: priority},
		StartToCloseTimeout: time.Minute,
		// No schedule-to-start or schedule-to-close timeout: they run in the backlog, and Temporal never retries them.
	})
	var model *Model
	var calls []workflow.Future
	for _, request := range requests {
		calls = append(calls, workflow.ExecuteActivity(ctx, model.Generate, request))
	}
	for _, call := range calls {
		if err := call.Get(ctx, nil); err != nil {
			return err
		}
	}
	return nil
}

// Model has the activity.
type Model struct{ client provider.Client }

// Generate calls the provider.
func (m *Model) Generate(ctx context.Context, request provider.Request) error {
	tokens, err := m.client.Generate(ctx, request)
	if limited, ok := errors.AsType[*provider.RateLimitError](err); ok {
		_ = temporalredis.Backoff(ctx, limited.RetryAfter) // all workers wait, and Temporal retries
	}
	if err != nil {
		return err
	}
	_ = temporalredis.Spend(ctx, tokens)
	return nil
}
