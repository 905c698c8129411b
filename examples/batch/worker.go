package main

import (
	"context"
	"net/http"
	"time"

	"go.temporal.io/sdk/temporal"
	"go.temporal.io/sdk/worker"
	"go.temporal.io/sdk/workflow"

	temporalredis "github.com/compozy/temporal-redis"
	provider "github.com/compozy/temporal-redis/internal/testinfra/mockprovider"
)

// This file has the code that your own program would need. The other files start servers, run the scenario and check
// it.

// queue is the task queue of the model calls, and so the name of their limit.
const queue = "anthropic"

// limit applies to all workers together. Each worker sets it in temporalredis.Options.QueueLimits.
var limit = temporalredis.Limit{Concurrency: 6}

// Priorities of Temporal: 1 comes first.
const (
	chatPriority  = 1
	batchPriority = 5
)

func register(r worker.Registry, providerURL string) {
	httpClient := &http.Client{Transport: &temporalredis.Transport{}} // it learns the provider's limits
	r.RegisterWorkflow(Prompts)
	r.RegisterActivity(&Model{client: provider.Client{URL: providerURL, Key: "dummy", HTTP: httpClient}})
}

// Prompts schedules all its calls together. They wait in Temporal, by priority.
func Prompts(ctx workflow.Context, requests []provider.Request, priority int) error {
	ctx = workflow.WithActivityOptions(ctx, workflow.ActivityOptions{
		TaskQueue:           queue,
		Priority:            temporal.Priority{PriorityKey: priority},
		StartToCloseTimeout: time.Minute,
		RetryPolicy:         &temporal.RetryPolicy{MaximumAttempts: 1}, // to show that a 429 uses no attempt
		// Set no schedule-to-start or schedule-to-close timeout. Both keep counting while a task is queued, and if one
		// expires, the activity fails without a retry.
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

// Model implements the activity Generate.
type Model struct{ client provider.Client }

// Generate calls the provider. It passes ctx on, so that the transport knows the activity.
func (m *Model) Generate(ctx context.Context, request provider.Request) error {
	_, err := m.client.Generate(ctx, request)
	return err
}
